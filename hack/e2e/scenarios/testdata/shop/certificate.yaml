etcd:
  spec:
    tls: {certificateLifetime: 2m}
    access:
      - user: shop
        prefixes: [shop/]
        certificate:
          secretName: "{{ .Release.Name }}-etcd-tls"
          caKey: etcd-client-ca.crt
          certificateKey: etcd-client.crt
          privateKeyKey: etcd-client.key
