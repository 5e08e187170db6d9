#!/usr/bin/env bash
# Runs one measurement: hack/scripts/bench.sh NAME [FLAG ...]. The flags go to the program that measures.
set -euo pipefail
cd "$(dirname "$0")/../.."

usage() {
  cat << 'END'
usage: make bench [RUN=NAME] [OPTION=VALUE ...] [FLAGS='...']

  (no RUN)  compare throughput, latency and CPU time with etcd, for small values
              SMOKE=1        90 seconds instead of two hours: a check that it works
              VOLUME=small   other rows, on simulated network volumes: small or standard (root)
  sizing    measure the examples of the sizing guide on simulated network volumes (root)
  small     compare with etcd what a small or idle cluster costs
  kube      compare with etcd on the work of a kube-apiserver, with plots
              SIZE=short     one pair with shorter loads; SIZE=smoke is a check that it works
              ENCRYPTED=yes  values that do not compress, as with encryption at rest
  growth    measure one member with up to 20 GB and 10 million keys (root)
  capacity  check that responses of a third of the memory are served (root)
  keys      measure start, backup and restore with 500,000 and 10 million keys
              KEYS=2000000   the larger number of keys; the default needs 5 GB in TMPDIR
  operator  measure one operator with many RaftClusters and simulated members
              CLUSTERS=20    number of RaftClusters (default 100)
              IDLE=1m        duration of the idle phase (default 10m)

FLAGS=--help lists the flags of the first six. See also doc.go in hack/e2e/bench and hack/e2e/hostile.
END
}

bin=$PWD/bin

# build PROGRAM builds raftsman and a program of hack/e2e.
build() {
  make --no-print-directory build
  go build -C hack/e2e -o "$bin/$1" "./$1"
}

# tool NAME prints the path of another project's program, and builds it if necessary.
tool() { go run -C hack/devcluster . tool "$1"; }

name=${1:-}
shift || true

if [[ -n ${VOLUME:-} && -n $name && $name != sizing ]]; then
  echo "VOLUME does not apply to RUN=$name: leave one of them out" >&2
  exit 2
fi

case $name in
  "")
    build bench
    etcd=$(tool etcd)
    "$bin/bench" --raftsman "$bin/raftsman" --etcd "$etcd" ${SMOKE:+--quick} \
      ${VOLUME:+--volume "$VOLUME" --pairs 3} "$@"
    ;;

  sizing)
    build bench
    "$bin/bench" --raftsman "$bin/raftsman" --system raftsman --pairs 1 ${SMOKE:+--quick} \
      --volume "${VOLUME:-standard}" --parts example1,example2,example3 "$@"
    ;;

  small) exec hack/scripts/bench.sh "" --parts idle,steady,burst,gets,fanout --pairs 3 "$@" ;;

  kube)
    build bench
    programs=()
    for program in etcd etcdctl etcdutl; do
      path=$(tool "$program")
      programs+=("--$program=$path")
    done
    "$bin/bench" kube --raftsman "$bin/raftsman" "${programs[@]}" --plots "$bin/plots" \
      --size "${SIZE:-full}" ${ENCRYPTED:+--encrypted} "$@"
    ;;

  growth)
    build bench
    "$bin/bench" growth --raftsman "$bin/raftsman" "$@"
    ;;

  capacity)
    build hostile
    "$bin/hostile" --capacity --raftsman "$bin/raftsman" "$@"
    ;;

  keys)
    go test ./node/integration -vet=off -run '^$' -bench ManyKeys -benchtime 1x -timeout 0 "$@" \
      -args -keys "500000,${KEYS:-10000000}"
    ;;

  operator)
    go test ./controllers/integration -vet=off -tags integration -count=1 -v -timeout 0 -run 'TestManyClusters$' \
      -scale.p99 1s -scale.pod-monitors -scale.clusters "${CLUSTERS:-100}" -scale.idle "${IDLE:-10m}" "$@"
    ;;

  help) usage ;;

  *)
    echo "unknown RUN=$name" >&2
    usage >&2
    exit 2
    ;;
esac
