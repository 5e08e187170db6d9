#!/usr/bin/env bash
# Removes what make quickstart has created, for make quickstart-down. It removes the members on loopback and the
# development cluster completely. From another cluster it removes the sample with its volumes and, if there is no other
# RaftCluster, the operator and the CRDs.
set -euo pipefail
cd "$(dirname "$0")/../.."
. hack/scripts/quickstart-names.sh

main() {
  case $previous_mode in
    loopback) remove_loopback ;;
    devcluster) remove_devcluster ;;
    kubeconfig)
      use_recorded_cluster
      uninstall
      ;;
    *) remove_unrecorded ;;
  esac

  rm -rf "$dir"
  say "done; only programs remain: in bin/, dist/ and the caches"
}

# remove_unrecorded handles a quickstart whose directory is gone. It leaves the cluster of KUBECONFIG alone: a
# RaftCluster demo there may be the user's own.
remove_unrecorded() {
  remove_loopback
  if [ -d "/var/lib/raftsman-devcluster/$cluster" ]; then
    remove_devcluster
  fi
  if [ -n "${KUBECONFIG:-}" ]; then
    say "$short_dir records no quickstart, so nothing is removed from the cluster of KUBECONFIG=$KUBECONFIG"
  fi
}

remove_loopback() {
  if [ -n "$(loopback_processes)" ]; then
    say "stopping the members on loopback"
    stop_loopback
  fi
}

remove_devcluster() {
  is_linux_root || fail "only root can remove the development cluster: run $make_down as root"

  say "removing the development cluster; the Debian packages that it has installed remain"
  build_devcluster > /dev/null
  devcluster down
}

# use_recorded_cluster selects the cluster on which the quickstart ran. It fails if the kubeconfig now selects another.
use_recorded_cluster() {
  local context
  {
    read -r KUBECONFIG
    read -r context
    read -r namespace
  } < "$dir/target"
  export KUBECONFIG

  find_tools
  [ "$(kubectl config current-context)" = "$context" ] ||
    fail "the quickstart ran in context $context of $KUBECONFIG: run kubectl config use-context $context first." \
      "If that cluster no longer exists, remove $short_dir"
}

uninstall() {
  say "removing RaftCluster $namespace/demo, its volumes and the operator from the cluster of KUBECONFIG=$KUBECONFIG"
  find_tools
  kubectl get --raw /readyz > /dev/null ||
    fail "the API server of KUBECONFIG=$KUBECONFIG is not ready. If that cluster no longer exists, remove $short_dir"

  local others=
  if [ -n "$(kubectl get crd raftclusters.raftsman.dev --ignore-not-found -o name)" ]; then
    kubectl -n "$namespace" delete raftcluster demo --ignore-not-found --cascade=foreground --timeout=3m
    others=$(kubectl get raftclusters -A -o name)
  fi
  kubectl -n "$namespace" delete pvc -l raftsman.dev/cluster=demo --ignore-not-found
  kubectl -n "$namespace" delete secret demo-backup-signing --ignore-not-found # it outlives its RaftCluster

  if [ -e "$dir/existing-operator" ]; then
    say "the operator remains, because it was installed before the quickstart"
    return
  fi
  if [ -n "$others" ]; then
    say "the operator remains, because other RaftClusters need it:"
    kubectl get raftclusters -A
    return
  fi

  helm uninstall "$release" --namespace "$system" --ignore-not-found --wait
  kubectl delete crd --ignore-not-found \
    raftclusters.raftsman.dev raftbackups.raftsman.dev raftbackupschedules.raftsman.dev
  kubectl delete namespace "$system" --ignore-not-found
}

main
