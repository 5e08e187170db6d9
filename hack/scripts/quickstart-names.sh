# shellcheck shell=bash disable=SC2034
# Shared by quickstart.sh and quickstart-down.sh, which source this file. These scripts also run with the bash 3.2 of
# macOS.
release=raftsman
system=raftsman-system
namespace=${NAMESPACE:-default}
cluster=${CLUSTER:-raftsman}

say() { echo "== $*"; }

fail() {
  echo "quickstart: $*" >&2
  exit 1
}

[[ $cluster =~ ^[a-z][a-z0-9-]*$ ]] || fail "invalid CLUSTER=$cluster: use lower-case letters, digits and hyphens"

# One directory has all files of a quickstart. Its file mode contains devcluster, kubeconfig or loopback.
short_dir=dist/$cluster
dir=$PWD/$short_dir
previous_mode=$(cat "$dir/mode" 2> /dev/null || true)

# This shell may have sourced the file env of an earlier run. Ignore what that has set.
PATH=:$PATH:
own_bin=:$dir/bin:
PATH=${PATH//"$own_bin"/:}
PATH=${PATH#:}
PATH=${PATH%:}
case ${KUBECONFIG:-} in
  "" | "$dir/kubeconfig" | "/var/lib/raftsman-devcluster/$cluster/"*) unset KUBECONFIG ;;
  /*) ;;
  *) KUBECONFIG=$PWD/$KUBECONFIG ;;
esac

make_down="make quickstart-down"
[ "$cluster" = raftsman ] || make_down="$make_down CLUSTER=$cluster"

is_linux_root() { [ "$(uname -s)" = Linux ] && [ "$(id -u)" = 0 ]; }

# build WHAT MODULE OUTPUT PACKAGE... builds programs of the module in a directory, and shows its progress.
build() {
  local what=$1 module=$2 output=$PWD/$3 stale
  shift 3
  say "building $what"

  download_modules "$module" "$@" 2>&1 | count_lines "modules downloaded"
  stale=$(go list -C "$module" -deps -f '{{if .Stale}}x{{end}}' "$@" | wc -l)

  # With fewer garbage collections the compiler takes a sixth less time, and about 200 MiB more memory.
  GOGC=400 go build -C "$module" -v -ldflags '-s -w' -o "$output" "$@" 2>&1 |
    count_lines "of $((stale)) packages compiled"
}

# download_modules MODULE PACKAGE... downloads what the packages need. By itself the go command downloads only one
# module for each core at a time.
download_modules() { GOMAXPROCS=16 go list -C "$1" -deps "${@:2}" > /dev/null; }

# count_lines TEXT reads what the go command prints for each module or package, and prints the count every 15 seconds.
# It passes on all other lines, such as errors.
count_lines() {
  local line count=0 printed=$SECONDS
  while IFS= read -r line; do
    case $line in
      "go: downloading "*) ;;
      *[[:space:]]*) echo "$line" >&2 && continue ;;
    esac

    count=$((count + 1))
    if ((SECONDS - printed >= 15)); then
      echo "   $count $1"
      printed=$SECONDS
    fi
  done
}

build_devcluster() { build "devcluster, which runs Kubernetes on this machine" hack/devcluster bin/devcluster .; }

devcluster() { bin/devcluster --name "$cluster" "$@"; }

# link_tools links programs from the cache of devcluster into the quickstart's own directory.
link_tools() {
  local paths path
  paths=$(devcluster tool "$@")

  mkdir -p "$dir/bin"
  while read -r path; do
    ln -sf "$path" "$dir/bin/"
  done <<< "$paths"
}

# find_tools provides kubectl and helm for the cluster of KUBECONFIG. It prefers those on PATH.
find_tools() {
  local tool
  for tool in kubectl helm; do
    if ! command -v "$tool" > /dev/null; then
      build_devcluster
      link_tools "$tool"
    fi
  done
  PATH=$dir/bin:$PATH
}

# loopback_processes prints the IDs of `raftsman local` and its members. It finds them by their data directory. A file
# with process IDs could name other processes after a reboot, and would be lost with the directory.
loopback_processes() {
  local flag=--data-dir=$dir/data

  # The flag is not an argument of grep or awk, because they would find themselves.
  if [ -e /proc/self/cmdline ]; then
    # shellcheck disable=SC2062 # these are files, not a pattern
    { grep -lsF -f - /proc/[0-9]*/cmdline <<< "$flag" || true; } | cut -d / -f 3
  else
    ps -A -ww -o pid= -o args= | flag=$flag awk 'index($0, ENVIRON["flag"]) { print $1 }'
  fi
}

# stop_loopback stops the members on loopback, and kills those that still run after 20 seconds.
stop_loopback() {
  local pids signal deadline
  for signal in TERM KILL; do
    pids=$(loopback_processes)
    [ -n "$pids" ] || return 0

    # shellcheck disable=SC2086 # one argument for each process
    kill -s "$signal" $pids 2> /dev/null || true
    deadline=$((SECONDS + 20))
    while [ -n "$(loopback_processes)" ] && [ $SECONDS -lt $deadline ]; do
      sleep 0.1
    done
  done

  pids=$(loopback_processes)
  [ -z "$pids" ] || fail "cannot stop the processes ${pids//$'\n'/ }: run $make_down as the user who started them"
}
