#!/usr/bin/env bash
# Runs one of the tests of hack/e2e/kubestore, in which Raftsman is the store of a Kubernetes API server.
set -euo pipefail
cd "$(dirname "$0")/../.."

usage() {
  cat << 'END'
usage: make kubestore [RUN=NAME] [OPTION=VALUE ...]

  (no RUN)   create, list, watch and delete objects while leaders are killed (root)
               FOR=5m           duration (default 20m)
               OBJECTS=10000    one round with this number of objects
  large      roll Deployments on simulated nodes while members fail, and compare with etcd
               SYSTEM=etcd      only raftsman or only etcd (default: both in turn)
               FOR=5m           duration (default 45m, on etcd 10m); growth is checked from 30m on
               NODES=100        number of nodes (default 1000)
               PODS=200         number of Pods, a multiple of 20 (default 1000)
               OUT=DIRECTORY    for tables, plots, samples and logs (default hack/e2e/out/large)
  migration  move an API server from etcd to Raftsman and back (root)
  start      start an API server with 20,000 Pods and 100 CRDs on small members (root)
               KUBERNETES=1.37  version of Kubernetes
  small      run a small API server on members with 128 MiB for 11 minutes (root)
  tenants    run two API servers as tenants of one cluster, set up as by Kamaji
END
}

raftsman=$PWD/bin/raftsman
build() { make --no-print-directory build; }
run_tests() { go test -C hack/e2e ./kubestore -vet=off -count=1 -v "$@"; }

case ${1:-} in
  "")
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
    RAFTSMAN_KUBESTORE_SMALL=$raftsman run_tests -timeout 30m -run TestSmallCluster
    ;;

  tenants)
    build
    RAFTSMAN_KUBESTORE_TENANTS=$raftsman run_tests -run TestTenants
    ;;

  help) usage ;;

  *)
    echo "unknown RUN=$1" >&2
    usage >&2
    exit 2
    ;;
esac
