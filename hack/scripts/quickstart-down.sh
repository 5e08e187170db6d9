#!/usr/bin/env bash
# Removes what make quickstart has created, for make quickstart-down. It removes the development cluster completely. From
# another cluster it removes the sample with its volumes and, if there is no other RaftCluster, the operator and the CRDs.
set -euo pipefail
cd "$(dirname "$0")/../.."
. hack/scripts/quickstart-names.sh

IMG_GIVEN=yes # this script pulls no image
go build -C hack/devcluster -o "$program" .
choose_cluster
rm -rf "$certs"
if $own; then
  say "removing the development cluster"
  devcluster down
  echo "   Debian packages that quickstart has installed and the cache of built programs remain"
  exit
fi
find_tools
say "removing RaftCluster $namespace/demo, its volumes and the operator from the cluster of KUBECONFIG=$KUBECONFIG"
if kubectl get crd raftclusters.raftsman.dev > /dev/null 2>&1; then
  kubectl -n "$namespace" delete raftcluster demo --ignore-not-found --cascade=foreground --timeout=3m
fi
kubectl -n "$namespace" delete pvc -l raftsman.dev/cluster=demo --ignore-not-found
others=$(kubectl get raftclusters -A -o name 2> /dev/null || true)
if [ -n "$others" ]; then
  say "the operator remains, because other RaftClusters need it:"
  kubectl get raftclusters -A
  exit
fi
helm uninstall "$release" --namespace "$system" --ignore-not-found --wait
kubectl delete crd raftclusters.raftsman.dev raftbackups.raftsman.dev raftbackupschedules.raftsman.dev --ignore-not-found
kubectl delete namespace "$system" --ignore-not-found
