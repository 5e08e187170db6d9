password: first
etcd:
  spec:
    tls: {clients: Allow}
    access:
      - user: shop
        prefixes: [shop/]
        password: {secretName: "{{ .Release.Name }}-login"}
      - user: root
        password: {secretName: "{{ .Release.Name }}-login", key: root}
