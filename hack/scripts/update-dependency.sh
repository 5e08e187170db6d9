#!/usr/bin/env bash
# Updates Go dependencies in the modules that require them: hack/scripts/update-dependency.sh MODULE[@VERSION]...
#
# After any update, run `make generate verify test test-tools test-integration`. Some dependencies need more care:
#
#   k8s.io      follows the minor version that controller-runtime requires.
#   etcd        Update all go.etcd.io/etcd modules together. That also updates the etcd that the tests compare with, so
#               change Version in package etcdapi and in docs/reference, and run `make diff test-clients test-etcd`.
#   grpc-go     The doc of package grpclimit lists what we rely on beyond its API. Run `make race test-clients
#               sim-members`, `make hostile FOR=5m` and `make bench SUITE=capacity`.
#   Pebble      The doc of package lsm lists what we rely on beyond its API. Run `make test-root` and `make torture
#               ALL=yes`, and compare `make bench SUITE=kube SIZE=short` and `SUITE=growth` before and after.
#   Go          Update the go line of the go.mod files, and the tag and digest of the base image in both Dockerfiles.
#
# .github/dependabot.yml explains which dependencies are held back.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -gt 0 ] || { echo "usage: make update-dependency DEP='MODULE@VERSION ...'" >&2; exit 2; }

# Kubernetes, the earlier versions of etcd and golangci-lint keep the dependencies of their releases. The main module
# sorts first, so it is updated before the modules that import it.
files=$(git ls-files go.mod '*/go.mod' ':!hack/devcluster/programs/'{kube,'etcd-*'} ':!hack/tools/golangci-lint')

# requires MODULE[@VERSION] FILE... succeeds if one of the go.mod files requires the module.
requires() { grep -qE "^(require)?[[:space:]]+${1%@*} v" "${@:2}"; }

for dependency; do
  requires "$dependency" $files || { echo "no module requires ${dependency%@*}: use its path from go.mod" >&2; exit 2; }
done

for file in $files; do
  module=$(dirname "$file")
  updates=()
  for dependency; do
    if requires "$dependency" "$file"; then
      updates+=("$dependency")
    fi
  done

  if [ ${#updates[@]} -gt 0 ]; then
    echo "== update $module"
    go get -C "$module" "${updates[@]}"
  fi

  # A module that imports the main module also inherits its new indirect dependencies.
  if [ ${#updates[@]} -gt 0 ] || requires raftsman.dev "$file"; then
    go mod tidy -C "$module"
  fi
done

echo "Next, run the tests that are listed at the top of $0."
