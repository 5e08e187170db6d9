#!/usr/bin/env bash
# Runs golangci-lint on all modules and actionlint on the workflows, and reports all findings before it fails.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0

# tool NAME runs the version that hack/tools/NAME/go.mod pins. Each tool has its own module, so that it is built with
# the dependencies of its release. To change a version:
#   go get -C hack/tools/golangci-lint -tool github.com/golangci/golangci-lint/v2/cmd/golangci-lint@VERSION
tools=$PWD/hack/tools
tool() { go tool -modfile="$tools/$1/go.mod" "$@"; }
step() { echo "== lint: $*"; }
status=0

# Unlike run, fmt also reads files for other platforms, and the programs of the development cluster.
step format
tool golangci-lint fmt --diff || {
  echo "not formatted: run gofmt -s -w on these files" >&2
  status=1
}

for module in . hack/dashboards hack/devcluster hack/e2e hack/kubestorage hack/protogen hack/stress; do
  step "module $module"
  (cd "$module" && tool golangci-lint run) || status=1
done

# actionlint would also run shellcheck and pyflakes where they are installed. The result must not depend on that.
step workflows
tool actionlint -shellcheck= -pyflakes= || status=1

exit $status
