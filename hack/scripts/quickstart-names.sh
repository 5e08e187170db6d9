# Shared by quickstart.sh and quickstart-down.sh, which source this file.
release=raftsman
system=raftsman-system
namespace=${NAMESPACE:-default}
program=$PWD/bin/devcluster
cluster=${CLUSTER:-raftsman}
image=${IMG:?run make quickstart}
given=${KUBECONFIG:-}
certs=$PWD/dist/$cluster-demo-client
tls=(--cacert="$certs/ca.crt" --cert="$certs/tls.crt" --key="$certs/tls.key")

devcluster() { "$program" --name "$cluster" "$@"; }
say() { echo "== $*"; }
fail() {
  echo "quickstart: $*" >&2
  exit 1
}

# choose_cluster sets own to true for the development cluster, and to false for the cluster of KUBECONFIG.
choose_cluster() {
  case ${image##*/} in
    *:*) ;;
    *) fail "invalid IMG=$image: use the form REPOSITORY:TAG" ;;
  esac
  own=true
  if [ -z "$given" ]; then
    return
  fi
  if [ "$given" = "$(devcluster kubeconfig 2> /dev/null)" ]; then
    given=
    return
  fi
  own=false
  [ -e "$given" ] || fail "KUBECONFIG=$given does not exist: set it to a kubeconfig, or unset it to use a cluster on this machine"
  [ -n "${IMG_GIVEN:-}" ] || fail "KUBECONFIG is set, so IMG=REPOSITORY:TAG is required: a Raftsman image that this cluster can pull (build it with the Dockerfile)"
}

# find_tools uses kubectl, helm and etcdctl from PATH, and builds those that are missing.
find_tools() {
  local tool
  by_hand=kubectl
  command -v kubectl > /dev/null || by_hand="$program --name $cluster kubectl"
  for tool in kubectl helm etcdctl; do
    command -v "$tool" > /dev/null || PATH=$(dirname "$(devcluster tool "$tool")"):$PATH
  done
}

# fetch_certificates copies the Secret demo-client into a directory that only this user can read.
fetch_certificates() {
  local file
  mkdir -p "$certs"
  chmod 700 "$certs"
  for file in ca.crt tls.crt tls.key; do
    kubectl -n "$namespace" get secret demo-client -o go-template="{{index .data \"$file\" | base64decode}}" > "$certs/$file"
  done
}

# through_service runs etcdctl with the client Service: by its DNS name on a node of the development cluster, and through a
# forwarded port on other clusters.
through_service() {
  if $own; then
    devcluster exec -- "$(command -v etcdctl)" --endpoints="https://demo.$namespace.svc:2379" "${tls[@]}" "$@"
    return
  fi
  local log port= forward status=0
  log=$(mktemp)
  kubectl -n "$namespace" port-forward service/demo :2379 > "$log" 2>&1 &
  forward=$!
  for _ in $(seq 50); do
    port=$(sed -n 's/^Forwarding from 127.0.0.1:\([0-9]*\) .*/\1/p' "$log")
    [ -z "$port" ] || break
    sleep 0.2
  done
  if [ -n "$port" ]; then
    etcdctl --endpoints="https://127.0.0.1:$port" "${tls[@]}" "$@" || status=$?
  else
    cat "$log" >&2
    status=1
  fi
  kill "$forward"
  wait "$forward" 2> /dev/null || true
  rm -f "$log"
  return $status
}

# service_hint prints the same command for users.
service_hint() {
  if $own; then
    echo "  $program --name $cluster exec -- $(command -v etcdctl) --endpoints=https://demo.$namespace.svc:2379 ${tls[*]} get greeting"
  else
    echo "  kubectl -n $namespace port-forward service/demo 2379 &  etcdctl --endpoints=https://127.0.0.1:2379 ${tls[*]} get greeting"
  fi
}
