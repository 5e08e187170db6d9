#!/usr/bin/env bash
# Starts three members from a fresh clone, and writes and reads a key, for make quickstart. It has three modes:
#
#   kubeconfig  with KUBECONFIG: installs the operator and config/samples/demo.yaml there; the cluster must pull IMG
#   devcluster  as root on Linux: the same on a development cluster
#   loopback    otherwise: runs `raftsman local` in the background
#
# It can be run again, and keeps the data.
set -euo pipefail
cd "$(dirname "$0")/../.."
. hack/scripts/quickstart-names.sh

image=${IMG:?run make quickstart}
operator_log="kubectl -n $system logs deployment/$release"

main() {
  if [ -n "${KUBECONFIG:-}" ]; then
    start_on_kubeconfig
  elif is_linux_root && [ "$previous_mode" != loopback ]; then
    start_on_devcluster
  else
    announce_duration "1 to 3 minutes"
    start_on_loopback
  fi

  write_and_read
  write_env
  print_next_steps
}

announce_duration() { say "on two cores, the first run takes $1; most of that is compiling, which later runs skip"; }

# set_mode records the mode for make quickstart-down.
set_mode() {
  mode=$1
  if [ -n "$previous_mode" ] && [ "$previous_mode" != "$mode" ]; then
    fail "an earlier quickstart exists in mode $previous_mode, and this one would use $mode: run $make_down first"
  fi

  mkdir -p "$dir/bin"
  echo "$mode" > "$dir/mode"
}

# quote prints its arguments as words that every shell reads back unchanged.
quote() {
  local word escape="s/'/'\\\\''/g"
  for word in "$@"; do
    printf " '%s'" "$(sed "$escape" <<< "$word")"
  done
}

build_etcdctl() { build etcdctl hack/devcluster/programs bin/etcdctl go.etcd.io/etcd/etcdctl/v3; }

# provide_etcdctl writes a command etcdctl that runs the given command line.
provide_etcdctl() {
  cat > "$dir/bin/etcdctl" << SCRIPT
#!/bin/sh
# A caller that names its own endpoints, such as kubectl raft etcdctl, means another cluster.
endpoints=\${ETCDCTL_ENDPOINTS:-}
for argument; do
  case \$argument in
    --) break ;;
    --endpoints | --endpoints=*) endpoints=given ;;
  esac
done
[ -z "\$endpoints" ] || exec$(quote "$PWD/bin/etcdctl") "\$@"
unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY # etcdctl rejects them together with its flags
exec$(quote "$@") "\$@"
SCRIPT
  chmod +x "$dir/bin/etcdctl"
}

start_on_loopback() {
  set_mode loopback
  build "the store" . bin/ ./cmd/raftsman
  build_etcdctl

  say "starting three members on loopback"
  stop_loopback
  local port
  # Port 2379 stays free for what users try next: raftsman local, Docker or Compose.
  for port in $(cat "$dir/port" 2> /dev/null) $(seq 12379 1000 31379); do
    if run_members "$port"; then
      echo "$port" > "$dir/port"
      endpoints=127.0.0.1:$port,127.0.0.1:$((port + 10)),127.0.0.1:$((port + 20))
      echo "   they serve clients at $endpoints"
      sed -n 's/^page: */   their live page is /p' "$dir/local.log"
      provide_etcdctl "$PWD/bin/etcdctl" --endpoints="$endpoints"
      return
    fi
    echo "   one of the ports $port to $((port + 23)) is in use"
  done
  fail "found no free ports: see $short_dir/local.log"
}

# run_members starts the members from a port on, and waits until they are ready. It returns 1 if a port is in use.
run_members() {
  local log=$dir/local.log pid
  : > "$log"

  # With job control they get their own process group, so that a later Ctrl-C in this terminal does not stop them.
  set -m
  nohup bin/raftsman local --members=3 --base-port="$1" --data-dir="$dir/data" < /dev/null >> "$log" 2>&1 &
  pid=$!
  disown
  set +m

  # raftsman local exits if its members are not ready within a minute.
  while kill -0 "$pid" 2> /dev/null; do
    if grep -q '^ready' "$log"; then
      return 0
    fi
    sleep 0.1
  done

  if grep -q 'address already in use' "$log"; then
    return 1
  fi
  cat "$log" >&2
  fail "the members did not start: see above. $make_down removes their data"
}

# announce_installation comes before the first build, which leaves the user time to press Ctrl-C.
announce_installation() {
  cat << TEXT
== as root, the quickstart installs what is missing of the following (Ctrl-C stops it):
   Debian packages, with apt-get:  runc nftables containernetworking-plugins
   in ${XDG_CACHE_HOME:-~/.cache}/raftsman:
     downloaded or built:          Kubernetes with kubelet and kubectl, helm, containerd
     built from Go modules:        etcdctl coredns provisioner pause
   in bin/ and dist/:              raftsman raftsman-operator devcluster etcdctl, and the image
   These stay, as do Go's caches. $make_down removes the cluster in /var/lib/raftsman-devcluster/$cluster.
TEXT
}

start_on_devcluster() {
  check_image
  if command -v micromamba > /dev/null && [[ ${KUBERNETES:-} != *1.37* ]]; then
    announce_duration "about 8 minutes"
  else
    announce_duration "about 23 minutes"
    echo "   With micromamba on PATH and its default version of Kubernetes, it takes about 8 minutes."
  fi
  echo "   As an ordinary user, it takes 1 to 3 minutes, and runs the members without Kubernetes."
  announce_installation
  download_modules . ./cmd/raftsman ./cmd/raftsman-operator 2> /dev/null & # the build reports an error
  build_devcluster
  wait

  local status=0
  devcluster check || status=$?
  if [ $status = 3 ]; then
    say "continuing without Kubernetes"
    start_on_loopback
    return
  fi
  [ $status = 0 ] || exit $status
  set_mode devcluster

  # Downloads hardly need the processors, so they run beside the builds. devcluster up waits for them, and repeats and
  # reports what has failed.
  bin/devcluster --name "$cluster" tool kubelet containerd helm > /dev/null 2>&1 &
  downloads=$!
  trap 'kill "$downloads" 2> /dev/null || true' EXIT
  download_modules hack/devcluster/programs ./coredns ./provisioner go.etcd.io/etcd/etcdctl/v3 2> /dev/null &

  build "the store and the operator" . bin/ ./cmd/raftsman ./cmd/raftsman-operator

  say "building etcdctl"
  local etcdctl
  etcdctl=$(devcluster tool etcdctl) # the image needs this build anyway
  install -m 755 "$etcdctl" bin/etcdctl

  say "starting Kubernetes on this machine; it keeps its own state in three members of Raftsman, and needs no etcd"
  devcluster up --store raftsman --raftsman bin/raftsman
  wait
  trap - EXIT

  link_tools kubectl helm
  ln -sf "$(devcluster kubeconfig)" "$dir/kubeconfig"
  export KUBECONFIG=$dir/kubeconfig
  PATH=$dir/bin:$PATH

  say "writing the image $image, and loading it on all nodes"
  make --no-print-directory --silent image IMG="$image"
  devcluster load dist/image.tar

  install_demo
  provide_etcdctl "$PWD/bin/devcluster" --name "$cluster" exec -- \
    "$PWD/bin/etcdctl" --endpoints="https://demo.$namespace.svc:2379" "${tls[@]}"
}

start_on_kubeconfig() {
  [ -e "${KUBECONFIG%%:*}" ] ||
    fail "KUBECONFIG=$KUBECONFIG does not exist: set it to a kubeconfig, or unset it to run on this machine"
  [ -n "${IMG_GIVEN:-}" ] ||
    fail "KUBECONFIG is set, so IMG=REPOSITORY:TAG must name an image of Raftsman that this cluster can pull" \
      "(see docs/guides/install.md). To run on this machine instead: make quickstart KUBECONFIG="
  check_image

  say "using the cluster of KUBECONFIG=$KUBECONFIG with image $image"
  find_tools
  kubectl get --raw /readyz > /dev/null ||
    fail "the API server of KUBECONFIG=$KUBECONFIG is not ready: see kubectl get --raw '/readyz?verbose'"

  [ -n "$previous_mode" ] || check_existing_objects
  set_mode kubeconfig
  printf '%s\n' "$KUBECONFIG" "$(kubectl config current-context)" "$namespace" > "$dir/target"

  build_etcdctl
  install_demo
  provide_etcdctl "$PWD/hack/scripts/quickstart-forward.sh" "$namespace" "$PWD/bin/etcdctl" "${tls[@]}"
}

# check_existing_objects keeps the quickstart, and later make quickstart-down, away from what the user already has: it
# fails if the sample's name is taken, and records an operator that is already installed.
check_existing_objects() {
  local taken
  taken=$(kubectl -n "$namespace" get pvc -l raftsman.dev/cluster=demo -o name)
  if [ -n "$(kubectl get crd raftclusters.raftsman.dev --ignore-not-found -o name)" ]; then
    taken=$taken$(kubectl -n "$namespace" get raftcluster demo --ignore-not-found -o name)
  fi
  [ -z "$taken" ] ||
    fail "namespace $namespace already has a RaftCluster demo or its volumes: choose another one with NAMESPACE=NAME"

  if helm status "$release" --namespace "$system" > /dev/null 2>&1; then
    mkdir -p "$dir"
    touch "$dir/existing-operator"
  fi
}

check_image() {
  case ${image##*/} in
    *:*) ;;
    *) fail "invalid IMG=$image: use the form REPOSITORY:TAG" ;;
  esac
}

install_operator() {
  if [ -e "$dir/existing-operator" ]; then
    say "using the operator that is already installed as $release in $system"
    return
  fi

  say "installing the operator with Helm as $release in $system"
  if ! helm upgrade --install "$release" charts/raftsman --namespace "$system" --create-namespace \
    --set image.repository="${image%:*}" --set image.tag="${image##*:}" --wait --timeout 5m > /dev/null; then
    kubectl -n "$system" get pods,events >&2 || true
    fail "the installation of the chart failed: see the Pods and events above, and $operator_log"
  fi
}

# install_demo installs the operator and a RaftCluster, and sets tls to the flags with which etcdctl can use it.
install_demo() {
  install_operator

  say "applying config/samples/demo.yaml in $namespace"
  kubectl -n "$namespace" apply -f config/samples/demo.yaml
  await_ready
  kubectl -n "$namespace" get raftcluster demo

  local certs=$dir/demo-client file
  mkdir -p "$certs"
  chmod 700 "$certs"
  for file in ca.crt tls.crt tls.key; do
    kubectl -n "$namespace" get secret demo-client -o go-template="{{index .data \"$file\" | base64decode}}" \
      > "$certs/$file"
  done
  tls=(--cacert="$certs/ca.crt" --cert="$certs/tls.crt" --key="$certs/tls.key")
}

# await_ready waits until the RaftCluster is Ready, and prints its status whenever that changes.
await_ready() {
  local ready='.status.conditions[?(@.type=="Ready")]'
  local format="{$ready.status} {.status.readyReplicas}/{.spec.replicas} ready, {$ready.message}"
  local deadline=$((SECONDS + 300)) status printed=

  while [ $SECONDS -lt $deadline ]; do
    status=$(kubectl -n "$namespace" get raftcluster demo -o jsonpath="$format")
    if [ "$status" != "$printed" ] && [ -n "${status%% *}" ]; then
      echo "   ${status#* }"
      printed=$status
    fi
    if [ "${status%% *}" = True ]; then
      return
    fi
    sleep 1
  done

  kubectl -n "$namespace" describe raftcluster demo >&2 || true
  kubectl -n "$namespace" get pods,pvc -l raftsman.dev/cluster=demo >&2 || true
  fail "RaftCluster $namespace/demo is not Ready after 5 minutes: see its events and Pods above, and $operator_log"
}

write_and_read() {
  local value read_back see="kubectl -n $namespace describe raftcluster demo"
  [ "$mode" != loopback ] || see="the logs in $short_dir/data"

  say "writing and reading a key with etcdctl"
  unset ETCDCTL_ENDPOINTS
  value="agreed on by three members at $(date -u +%H:%M:%S)"
  "$dir/bin/etcdctl" put greeting "$value" || fail "the write failed: see $see"
  read_back=$("$dir/bin/etcdctl" get greeting --print-value-only) || fail "the read failed: see $see"
  [ "$read_back" = "$value" ] || fail "wrote '$value' but read '$read_back'"
  echo "   read back: $read_back"
}

# write_env writes the file that users source, for sh, bash and zsh.
write_env() {
  local bin kubeconfig
  bin=$(quote "$dir/bin")
  kubeconfig=$(quote "${KUBECONFIG:-}")

  {
    echo "case :\$PATH in :${bin# }:*) ;; *) export PATH=${bin# }:\"\$PATH\" ;; esac"
    echo "unset ETCDCTL_ENDPOINTS"
    [ "$mode" = loopback ] || echo "export KUBECONFIG=${kubeconfig# }"
  } > "$dir/env"
}

print_next_steps() {
  local kubectl=kubectl shell=
  if [ "$mode" = kubeconfig ] || [ "$namespace" != default ]; then
    kubectl="kubectl -n $namespace"
  fi
  if [ "$mode" = devcluster ] && [ -n "${SUDO_USER:-}" ]; then
    shell=" in a root shell (sudo -s)"
  fi

  echo
  if [ "$mode" = loopback ]; then
    echo "Three members run in the background, without Kubernetes. To try the operator, run $make_down and then"
    echo "make quickstart as root on Linux, or with KUBECONFIG=... IMG=... for your own cluster (docs/guides/install.md)."
    echo
  fi

  echo "Things to try:"
  suggest "etcdctl get greeting" "read the key"
  if [ "$mode" = loopback ]; then
    suggest "etcdctl endpoint status -w table" "show the members and their leader"
    suggest "bin/raftsman status --endpoints ${endpoints%%,*}" "show their health"
  else
    suggest "$kubectl get raftcluster demo -o wide" "show the state of the cluster"
    suggest "$kubectl scale raftcluster/demo --replicas=5" "add members"
    suggest "$kubectl delete pod demo-0" "restart a member"
    suggest "make build-plugin OUT=$short_dir/bin" "add the plugin kubectl raft"
  fi
  suggest "$make_down" "remove everything"

  echo
  echo "First run this line$shell:"
  echo "  . $short_dir/env"
}

suggest() { printf '  %-56s # %s\n' "$1" "$2"; }

main
