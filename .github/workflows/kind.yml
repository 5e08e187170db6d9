# Installs the image of the Dockerfile and the chart on kind, and checks that a value survives scaling and the loss of
# the leader. The scenarios of hack/e2e cannot run here: they need the faults of the development cluster.
name: kind

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  IMG: localhost/raftsman:kind

jobs:
  quickstart:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - name: Start kind
        run: |
          export KUBECONFIG="$RUNNER_TEMP/kubeconfig"
          echo "KUBECONFIG=$KUBECONFIG" >> "$GITHUB_ENV"
          go install sigs.k8s.io/kind@v0.33.0
          kind create cluster --wait 5m
      - name: Build and load the image
        run: |
          make docker-build IMG="$IMG"
          kind load docker-image "$IMG"
      - name: Install the operator, and write and read a key
        run: make quickstart KUBECONFIG="$KUBECONFIG" IMG="$IMG"
      - name: Scale out, delete the leader's Pod, and read the key
        run: hack/scripts/smoke.sh
      - name: Print the state
        if: failure()
        run: |
          kubectl describe raftclusters,pods --all-namespaces
          kubectl --namespace raftsman-system logs deployment/raftsman
          kubectl logs --selector raftsman.dev/cluster=demo --prefix --tail 200
      - name: Remove the cluster and the operator
        run: make quickstart-down KUBECONFIG="$KUBECONFIG" IMG="$IMG"
