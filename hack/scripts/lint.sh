#!/usr/bin/env bash
# Runs golangci-lint on the given modules and actionlint on the workflows, and reports all findings before it fails.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -gt 0 ] || { echo "no modules given: run make lint" >&2; exit 2; }
export CGO_ENABLED=0

tools=$PWD/hack/tools
golangci_lint() { go tool -modfile="$tools/golangci-lint/go.mod" golangci-lint "$@"; }
step() { echo "== lint: $*"; }
status=0

# Unlike run, fmt also reads files for other platforms, and the programs of the development cluster.
step format
golangci_lint fmt --diff || {
  echo "not formatted: run make fmt" >&2
  status=1
}

for module in "$@"; do
  step "module $module"
  (cd "$module" && golangci_lint run) || status=1
done

# actionlint would also run shellcheck and pyflakes where they are installed. The result must not depend on that.
step workflows
go tool -modfile="$tools/go.mod" actionlint -shellcheck= -pyflakes= || status=1

exit $status
