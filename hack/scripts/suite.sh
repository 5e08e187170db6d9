#!/usr/bin/env bash
# Runs one of the test suites that have no make target of their own.
set -euo pipefail
cd "$(dirname "$0")/../.."

usage() {
  cat << 'END'
usage: make suite RUN=NAME [OPTION=VALUE ...]

  clients        compare etcd and Raftsman with etcdctl, the Go client and HTTP; backups
                   ONLY=Backup  only the tests whose names begin with TestBackup
                   PERF=yes     also run etcdctl check perf, for two minutes
  clients-extra  clients for Node (needs npm) and Python; Patroni and RabbitMQ (root); MinIO (needs micromamba)
                   ONLY=Node    only the tests whose names begin with TestNode
  storage        Kubernetes' own tests of its etcd3 store and its cacher, against three members
                   ONLY=etcd3/TestList  only the tests of this package that match
                   SYSTEM=etcd          against three members of etcd
  etcd           etcd's own end-to-end tests, against Raftsman under the name etcd (root)
                   ONLY=e2e/TestMember  only the tests that match this regular expression
                   ONLY=short           the selection of make test-e2e
                   SYSTEM=etcd          against etcd
                   RESUME=yes           only the tests whose last result was unexpected, or that have not run
                   PARALLEL=2           number of tests at a time (default 4)
  snapshots      move keys between etcd and Raftsman by snapshots
                   KEYS=10000   number of keys (default 1000000)
                   SEED=N       repeat the run with this seed
  monitoring     alerts and dashboards, with Prometheus and real members (root)
                   ONLY=Rules   only the tests whose names begin with TestRules
  page           the live page in Chromium; as root it installs Chromium and npm
  screenshots    take the pictures of the live page in docs/images, and more in dist/screenshots
  guides         the README and the guides for containers, systemd and kubeadm, with the real programs (root, micromamba)
                   ONLY=Systemd  only the tests whose names begin with TestSystemd
  devcluster     the development cluster and the quickstart (root)
  signer         the signer of Pod certificates, on the API server of Kubernetes 1.37
  upgrade        build a next release from the patches in hack/upgrade; upgrade to it, go back, and finalize (root)
  fuzz           every fuzz target of the main module
                   FOR=1m       duration for each target (default 10s)
END
}

raftsman=$PWD/bin/raftsman
build() { make --no-print-directory build; }

# run_tests MODULE PACKAGE FLAG... fails if the flags select no test, which go test counts as a success.
run_tests() {
  local module=$1 package=$2
  shift 2

  log=$(mktemp)
  trap 'rm -f "$log"' EXIT
  go test -C "$module" "$package" -vet=off -count=1 -v "$@" | tee "$log"

  if ! grep -q '^=== RUN' "$log"; then
    echo "no test of this suite matches ONLY=${ONLY:-}. Its package has these tests:" >&2
    grep -ho '^func Test\w*' "$module/$package"/*_test.go | sed 's/^func Test/  /' >&2
    exit 2
  fi
  rm "$log"
}

case ${1:-} in
  clients)
    skipped=${EXTRA_CLIENTS:?run make suite}
    [ -n "${PERF:-}" ] || skipped+='|TestPerf'
    build
    RAFTSMAN_CLIENTS=$raftsman run_tests hack/e2e ./clients -timeout 15m \
      -run "Test${ONLY:-}" -skip "^($skipped)\$" ${PERF:+-clients.perf}
    ;;

  clients-extra)
    selected="^(${EXTRA_CLIENTS:?run make suite})\$"
    [ -z "${ONLY:-}" ] || selected=Test$ONLY
    build
    RAFTSMAN_CLIENTS=$raftsman run_tests hack/e2e ./clients -timeout 15m -run "$selected"
    ;;

  storage)
    etcd=
    [ "${SYSTEM:-}" != etcd ] || etcd=$(go run -C hack/devcluster . tool etcd)
    tests=$PWD/bin/kubestorage
    go test -C hack/kubestorage -vet=off -c -ldflags '-s -w' -o "$tests/" k8s.io/apiserver/pkg/storage/{cacher,etcd3}
    RAFTSMAN_STORAGE_ETCD=$etcd RAFTSMAN_STORAGE_TESTS=$tests run_tests hack/kubestorage . -timeout 15m \
      -parallel 8 -run "Test/${ONLY:-}"
    ;;

  etcd) hack/scripts/etcdtests.sh ;;

  snapshots)
    build
    RAFTSMAN_CLIENTS=$raftsman run_tests hack/e2e ./clients -timeout 60m -run TestSnapshots \
      -clients.keys "${KEYS:-1000000}" -clients.seed "${SEED:-0}"
    ;;

  monitoring)
    build
    RAFTSMAN_MONITORING=$raftsman run_tests hack/e2e ./monitoring -timeout 15m -run "Test${ONLY:-}"
    ;;

  page)
    build
    hack/scripts/page.sh test
    ;;

  screenshots)
    build
    hack/scripts/page.sh screenshots
    ;;

  guides)
    downloads=${XDG_CACHE_HOME:-$HOME/.cache}/raftsman/guides
    hack/e2e/guides/download.sh "$downloads"
    RAFTSMAN_GUIDES=$downloads run_tests hack/e2e ./guides -timeout 40m -run "Test${ONLY:-}"
    ;;

  devcluster)
    DEVCLUSTER_REAL=1 run_tests hack/devcluster . -timeout 40m -run TestReal
    RAFTSMAN_E2E=1 run_tests hack/e2e . -timeout 20m -run TestQuickstart
    ;;

  signer)
    export KUBERNETES=1.37
    go run -C hack/devcluster . tool kube-apiserver > /dev/null
    run_tests . ./controllers/integration -tags integration -timeout 20m \
      -run "^(${SIGNER_TESTS:?run make suite}|TestAccessWithSecrets)\$"
    ;;

  upgrade)
    hack/upgrade/test.sh
    make --no-print-directory e2e RUN=upgrade:
    ;;

  fuzz) hack/scripts/fuzz.sh "${FOR:-10s}" ;;

  help) usage ;;

  *)
    echo "unknown RUN=${1:-}" >&2
    usage >&2
    exit 2
    ;;
esac
