# A program's chart that depends on raftcluster. The scenarios copy that chart into charts/.
apiVersion: v2
name: shop
version: 1.0.0
dependencies:
  - name: raftcluster
    version: "*"
    alias: etcd
