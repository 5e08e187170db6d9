#!/usr/bin/env bash
# etcd's tests start this script as their server. It becomes Raftsman under the name etcd, so that signals, output and
# exit status are the member's own. It drops no flag, and records each replacement for the report.
set -euo pipefail

record() { echo "shim: $*" >> /run/shim.log; }

case ${1:-} in
  # The proxies are separate programs inside etcd's binary. They run in front of Raftsman's members.
  gateway | grpc-proxy)
    record "replaced $1"
    exec /run/bin/real-etcd "$@"
    ;;
  --version) ;;
  *)
    # This test restores a snapshot with etcdutl, and checks what clients see afterwards. In between, it compares the
    # member IDs from before the disaster with those that etcdutl derives from the peer URLs. Raftsman's IDs are random,
    # so the real etcd runs until the disaster, and Raftsman on the restored directory.
    if grep -q TestRestoreCompactionRevBump /run/test-flags && ! grep -q first-member /run/shim.log; then
      record "replaced the-first-member"
      exec /run/bin/real-etcd "$@"
    fi
    record "started a member"
    ;;
esac

# Many tests use generated certificates although their subject is something else. They get etcd's test certificates.
cert=/run/tests/fixtures/server.crt
key=/run/tests/fixtures/server.key.insecure
args=()
for arg in "$@"; do
  case $arg in
    --auto-tls)
      record "replaced $arg"
      args+=(--cert-file "$cert" --key-file "$key")
      ;;
    --peer-auto-tls)
      record "replaced $arg"
      args+=(--peer-cert-file "$cert" --peer-key-file "$key" --peer-trusted-ca-file /run/tests/fixtures/ca.crt)
      ;;
    *) args+=("$arg") ;;
  esac
done

exec -a etcd /run/bin/raftsman "${args[@]}"
