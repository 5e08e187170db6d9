global: {team: blue}
etcd:
  labels: {team: blue}
  test: {image: "localhost/raftsman:0.4.0"}
  spec:
    backup:
      target:
        s3: {bucket: backups, credentialsSecretName: s3}
    access:
      - serviceAccount: "{{ .Release.Name }}"
        prefixes: [/shop/]
  schedules:
    nightly:
      schedule: "30 2 * * *"
      keep: {count: 14}
      backup: {verify: true}
