#!/usr/bin/env bash
# Compiles and runs etcd's own tests, for `make test-etcd`. hack/etcdtests/doc.go describes the suite.
set -euo pipefail
cd "$(dirname "$0")/../.."

export SUITE_PROGRAMS=$PWD/bin/etcdtests
export SUITE_RAFTSMAN=$PWD/bin/raftsman
system=${SYSTEM:-raftsman}
case $system in
  raftsman) export SUITE_SERVER=$PWD/hack/etcdtests/shim.sh ;;
  etcd) export SUITE_SERVER=$SUITE_PROGRAMS/etcd ;;
  *)
    echo "unknown SYSTEM=$system: use raftsman or etcd" >&2
    exit 2
    ;;
esac

[ "$(id -u)" = 0 ] || { echo "etcd's tests run in their own namespaces, which needs root on Linux" >&2; exit 1; }
{ command -v ip && command -v curl; } > /dev/null ||
  { apt-get update -qq && apt-get install -y -qq --no-install-recommends iproute2 curl; }

make --no-print-directory build bin/devcluster
mkdir -p "$SUITE_PROGRAMS"
for program in etcd etcdctl etcdutl; do
  path=$(bin/devcluster tool $program)
  ln -sf "$path" "$SUITE_PROGRAMS/$program"
done

echo "compiling etcd's tests"
go test -C hack/etcdtests -vet=off -c -tags e2e -ldflags '-s -w' -o "$SUITE_PROGRAMS/" \
  go.etcd.io/etcd/tests/v3/{common,e2e}
go test -C hack/etcdtests -vet=off .
go build -C hack/etcdtests -o "$SUITE_PROGRAMS/" .

SUITE_FIXTURES=$(go -C hack/etcdtests list -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)/fixtures
export SUITE_FIXTURES

exec "$SUITE_PROGRAMS/etcdtests" -system "$system" -only "${1:-}" ${PARALLEL:+-parallel "$PARALLEL"} ${RESUME:+-resume}
