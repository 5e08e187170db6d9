#!/usr/bin/env bash
# Runs one of the tests of hack/e2e/suites/kubestore, in which Raftsman is the store of a Kubernetes API server.
set -euo pipefail
cd "$(dirname "$0")/../.."

raftsman=$PWD/bin/raftsman
build() { make --no-print-directory build; }
run_tests() { go test -C hack/e2e/suites/kubestore . -vet=off -count=1 -v "$@"; }

case ${1:-} in
  failover)
    duration=20m
    [ -z "${OBJECTS:-}" ] || duration=0s
    # The test requires streamed ranges, which the default version of the development cluster does not use.
    KUBERNETES=${KUBERNETES:-1.37} RAFTSMAN_KUBESTORE=1 run_tests -timeout 0 -run TestKubeStore \
      -kubestore.for "${FOR:-$duration}" ${OBJECTS:+-kubestore.objects "$OBJECTS"}
    ;;

  large)
    build
    RAFTSMAN_KUBESTORE_LARGE=$raftsman run_tests -timeout 0 -run TestLargeCluster \
      -kubestore.out "$(realpath -m "${OUT:-hack/e2e/out/large}")" \
      ${SYSTEM:+-kubestore.system "$SYSTEM"} ${FOR:+-kubestore.for "$FOR"} \
      ${NODES:+-kubestore.nodes "$NODES"} ${PODS:+-kubestore.pods "$PODS"}
    ;;

  migration)
    build
    RAFTSMAN_KUBESTORE_MIGRATION=$raftsman run_tests -timeout 20m -run TestMigration
    ;;

  start)
    build
    RAFTSMAN_KUBESTORE_START=$raftsman run_tests -timeout 30m -run TestLargeStart
    ;;

  small)
    build
    RAFTSMAN_KUBESTORE_SMALL=$raftsman run_tests -timeout 45m -run TestSmallCluster
    ;;

  tenants)
    build
    RAFTSMAN_KUBESTORE_TENANTS=$raftsman run_tests -run TestTenants
    ;;

  *)
    echo "unknown SUITE=${1:-}: choose one of failover, large, migration, start, small, tenants" >&2
    exit 2
    ;;
esac
