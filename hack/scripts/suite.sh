#!/usr/bin/env bash
# Runs one of the test suites for the Makefile: hack/scripts/suite.sh NAME [PATTERN]. `make help` lists the options.
set -euo pipefail
cd "$(dirname "$0")/../.."

pattern=${2:-}
raftsman=$PWD/bin/raftsman
build() { make --no-print-directory build; }

# run_tests DIRECTORY FLAG... fails if the flags select no test, which go test counts as a success.
run_tests() {
  local directory=$1
  shift

  log=$(mktemp)
  trap 'rm -f "$log"' EXIT
  go test -C "$directory" . -vet=off -count=1 -v "$@" | tee "$log"

  if ! grep -q '^=== RUN' "$log"; then
    echo "no test of this suite matches RUN=$pattern. Its package has these tests:" >&2
    grep -ho '^func Test\w*' "$directory"/*_test.go | sed 's/^func /  /' >&2
    exit 2
  fi
  rm "$log"
}

case ${1:-} in
  clients)
    skipped=${EXTRA_CLIENTS:?run this script through make}
    [ -n "${PERF:-}" ] || skipped+='|TestPerf'
    build
    RAFTSMAN_CLIENTS=$raftsman run_tests hack/e2e/suites/clients -timeout 15m \
      -run "$pattern" -skip "^($skipped)\$" ${PERF:+-clients.perf}
    ;;

  clients-extra)
    selected="^(${EXTRA_CLIENTS:?run this script through make})\$"
    build
    RAFTSMAN_CLIENTS=$raftsman run_tests hack/e2e/suites/clients -timeout 15m -run "${pattern:-$selected}"
    ;;

  storage)
    etcd=
    [ "${SYSTEM:-}" != etcd ] || etcd=$(go run -C hack/devcluster . tool etcd)
    tests=$PWD/bin/kubestorage
    go test -C hack/kubestorage -vet=off -c -ldflags '-s -w' -o "$tests/" k8s.io/apiserver/pkg/storage/{cacher,etcd3}
    RAFTSMAN_STORAGE_ETCD=$etcd RAFTSMAN_STORAGE_TESTS=$tests run_tests hack/kubestorage -timeout 15m \
      -parallel 8 -run "Test/$pattern"
    ;;

  snapshots)
    build
    RAFTSMAN_CLIENTS=$raftsman run_tests hack/e2e/suites/clients -timeout 60m -run TestSnapshots \
      -clients.keys "${KEYS:-1000000}" -clients.seed "${SEED:-0}"
    ;;

  drop-in)
    # The tests have no network, so they cannot download a program when they need it.
    programs=(etcd etcdctl etcdutl)
    selected=$(go test -C hack/e2e/suites/dropin . -vet=off -list "${pattern%%/*}.*")
    [[ $selected != *TestEarlier* ]] || programs+=(etcd-3.4 etcd-3.5 etcd-3.6)
    [[ $selected != *TestEarlier* && $selected != *TestRandom* ]] ||
      programs+=(etcd-3.4.3 etcd-3.5.16 etcd-3.6.0 etcd-3.7.0)
    [[ $selected != *TestNextVersion* && $selected != *TestRandom* ]] || programs+=(etcd-3.8)
    go run -C hack/devcluster . tool "${programs[@]}" > /dev/null

    build
    RAFTSMAN_DROP_IN=$raftsman run_tests hack/e2e/suites/dropin -timeout 0 -parallel "${PARALLEL:-8}" -run "$pattern" \
      -dropin.rounds "${ROUNDS:-20}" -dropin.seed "${SEED:?run this script through make}"
    ;;

  upgrade)
    build
    RAFTSMAN_UPGRADE=$raftsman run_tests hack/e2e/suites/upgrade -timeout 30m ${SHORT:+-short}
    ;;

  monitoring)
    build
    RAFTSMAN_MONITORING=$raftsman run_tests hack/e2e/suites/monitoring -timeout 15m -run "$pattern"
    ;;

  guides)
    downloads=${XDG_CACHE_HOME:-$HOME/.cache}/raftsman/guides
    hack/e2e/suites/guides/download.sh "$downloads"
    RAFTSMAN_GUIDES=$downloads run_tests hack/e2e/suites/guides -timeout 40m -run "$pattern"
    ;;

  devcluster)
    DEVCLUSTER_REAL=1 run_tests hack/devcluster -timeout 40m -run TestReal
    RAFTSMAN_E2E=1 run_tests hack/e2e/scenarios -timeout 20m -run TestQuickstart
    ;;

  signer)
    export KUBERNETES=1.37
    go run -C hack/devcluster . tool kube-apiserver > /dev/null
    run_tests controllers/integration -tags integration -timeout 20m \
      -run "^(${SIGNER_TESTS:?run this script through make}|TestAccessWithSecrets)\$"
    ;;

  *)
    echo "unknown suite ${1:-}: see make help" >&2
    exit 2
    ;;
esac
