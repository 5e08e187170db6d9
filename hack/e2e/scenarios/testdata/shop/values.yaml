# The image of the program, which has etcdctl.
image: ""
# With a password the program logs in with it. Otherwise it mounts the Secret RELEASE-etcd-tls.
password: ""
