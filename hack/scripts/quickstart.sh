#!/usr/bin/env bash
# Starts a cluster from a fresh clone, for make quickstart. It builds the image, starts the development cluster (or uses the
# one of KUBECONFIG, which must be able to pull IMG), installs the chart with Helm, applies config/samples/demo.yaml, waits
# until the RaftCluster is Ready, and writes and reads a key with etcdctl through the client Service. It can be run again
# and keeps what exists.
set -euo pipefail
cd "$(dirname "$0")/../.."
. hack/scripts/quickstart-names.sh

say "building the tools"
go build -C hack/devcluster -o "$program" .
choose_cluster

if $own; then
  say "building the image $image"
  make --no-print-directory image IMG="$image"
  say "starting Kubernetes on this machine (the first start installs missing Debian packages and builds Kubernetes, which takes about ten minutes)"
  devcluster up
  KUBECONFIG=$(devcluster kubeconfig)
  export KUBECONFIG
  say "loading the image on all nodes"
  devcluster load dist/image.tar
else
  say "using the cluster of KUBECONFIG=$KUBECONFIG with image $image"
fi
find_tools
kubectl get --raw /readyz > /dev/null || fail "the API server of KUBECONFIG=$KUBECONFIG is not ready: see kubectl get --raw '/readyz?verbose'"

say "installing the operator with Helm as $release in $system"
helm upgrade --install "$release" charts/raftsman --namespace "$system" --create-namespace \
  --set image.repository="${image%:*}" --set image.tag="${image##*:}" --wait --timeout 5m > /dev/null || {
  kubectl -n "$system" get pods,events >&2 || true
  fail "the installation of the chart failed: see the Pods and events of $system above, and kubectl -n $system logs deployment/$release"
}

say "applying config/samples/demo.yaml in $namespace"
kubectl -n "$namespace" apply -f config/samples/demo.yaml

# Print the status whenever it changes.
told=
deadline=$((SECONDS + 300))
while :; do
  now=$(kubectl -n "$namespace" get raftcluster demo -o jsonpath='{.status.conditions[?(@.type=="Ready")].status} {.status.readyReplicas}/{.spec.replicas} ready, {.status.conditions[?(@.type=="Ready")].message}')
  if [ "$now" != "$told" ]; then
    [ -z "${now#* }" ] || echo "   ${now#* }"
    told=$now
  fi
  case $now in
    True\ *) break ;;
  esac
  if [ $SECONDS -ge $deadline ]; then
    kubectl -n "$namespace" describe raftcluster demo >&2 || true
    kubectl -n "$namespace" get pods,pvc -l raftsman.dev/cluster=demo >&2 || true
    fail "RaftCluster $namespace/demo is not Ready after 5 minutes: see its events and Pods above, and kubectl -n $system logs deployment/$release"
  fi
  sleep 1
done
kubectl -n "$namespace" get raftcluster demo

say "writing and reading a key through the Service demo, with etcdctl and the certificate in the Secret demo-client"
fetch_certificates
value="agreed on by three members at $(date -u +%H:%M:%S)"
through_service put greeting "$value" || fail "the write through Service $namespace/demo failed: see kubectl -n $namespace describe raftcluster demo"
read_back=$(through_service get greeting --print-value-only) || fail "the read through Service $namespace/demo failed: see kubectl -n $namespace describe raftcluster demo"
[ "$read_back" = "$value" ] || fail "wrote '$value' but read '$read_back'"
echo "   read back: $read_back"

down_with=
[ "$cluster" = raftsman ] || down_with=" CLUSTER=$cluster"
$own || down_with=" KUBECONFIG=$KUBECONFIG"
cat <<TEXT

The cluster works. Next steps:

  export KUBECONFIG=$KUBECONFIG
  $by_hand -n $namespace get raftcluster demo -o wide               # show its state
  $by_hand -n $namespace scale raftcluster/demo --replicas=5        # add members
  $by_hand -n $namespace delete pod demo-0                          # restart a member
  $by_hand -n $namespace describe raftcluster demo                  # show its events
$(service_hint)

Programs mount the Secret demo-client. README.md, "Use it from a program", has the lines for etcdctl, Go and Python.

  make quickstart-down$down_with                                          # remove everything
TEXT
