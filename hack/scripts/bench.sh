#!/usr/bin/env bash
# Runs one measurement: hack/scripts/bench.sh SUITE [FLAG ...]. The flags go to the program that measures.
set -euo pipefail
cd "$(dirname "$0")/../.."

bin=$PWD/bin

# build DIRECTORY builds raftsman and the program in the directory.
build() {
  make --no-print-directory build
  go build -C "$1" -o "$bin/${1##*/}" .
}

# tool NAME prints the path of another project's program, and builds it if necessary.
tool() { go run -C hack/devcluster . tool "$1"; }

# find_etcd_programs sets the array programs to the flags with the paths of etcd's programs.
find_etcd_programs() {
  programs=()
  for program in etcd etcdctl etcdutl; do
    path=$(tool "$program")
    programs+=("--$program=$path")
  done
}

name=${1:-}
shift || true

if [[ -n ${VOLUME:-} && $name != compare && $name != sizing ]]; then
  echo "VOLUME does not apply to make bench SUITE=$name: leave it out" >&2
  exit 2
fi

case $name in
  compare)
    build hack/e2e/bench
    etcd=$(tool etcd)
    "$bin/bench" --raftsman "$bin/raftsman" --etcd "$etcd" ${SMOKE:+--quick} \
      ${VOLUME:+--volume "$VOLUME" --pairs 3} "$@"
    ;;

  broad)
    build hack/e2e/bench
    find_etcd_programs
    "$bin/bench" broad --raftsman "$bin/raftsman" "${programs[@]}" "$@"
    ;;

  sizing)
    build hack/e2e/bench
    "$bin/bench" --raftsman "$bin/raftsman" --system raftsman --pairs 1 ${SMOKE:+--quick} \
      --volume "${VOLUME:-standard}" --parts example1,example2,example3 "$@"
    ;;

  small) exec hack/scripts/bench.sh compare --parts idle,steady,burst,gets,fanout,start --pairs 3 "$@" ;;

  kube)
    build hack/e2e/bench
    find_etcd_programs
    "$bin/bench" kube --raftsman "$bin/raftsman" "${programs[@]}" --plots "$bin/plots" \
      --size "${SIZE:-full}" ${ENCRYPTED:+--encrypted} "$@"
    ;;

  growth)
    build hack/e2e/bench
    "$bin/bench" growth --raftsman "$bin/raftsman" "$@"
    ;;

  lifecycle)
    build hack/e2e/bench
    find_etcd_programs
    "$bin/bench" lifecycle --raftsman "$bin/raftsman" "${programs[@]}" "$@"
    ;;

  standby)
    build hack/e2e/bench
    "$bin/bench" standby --raftsman "$bin/raftsman" "$@"
    ;;

  capacity)
    build hack/e2e/fuzz/hostile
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

  *)
    echo "unknown SUITE=$name: choose one of compare, broad, sizing, small, kube, growth, lifecycle, standby," \
      "capacity, keys, operator" >&2
    exit 2
    ;;
esac
