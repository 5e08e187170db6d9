#!/usr/bin/env bash
# Runs all checks that do not execute the product. A failed check reports how to fix it.
set -euo pipefail
cd "$(dirname "$0")/../.."

step() { echo "== verify: $*"; }

step format
unformatted=$(git ls-files -z '*.go' | xargs -0 gofmt -l)
[ -z "$unformatted" ] || { echo "not formatted, run gofmt -w: $unformatted"; exit 1; }

step scripts
for script in hack/scripts/*.sh .ci/run; do bash -n "$script" || { echo "$script is not valid bash"; exit 1; }; done

for module in . hack/devcluster hack/e2e; do
  [ -f "$module/go.mod" ] || continue
  step "vet and lint $module"
  (cd "$module" && go vet ./...)
  (cd "$module" && go tool -modfile="$OLDPWD/hack/tools/go.mod" staticcheck ./...)
  step "tidy $module"
  (cd "$module" && go mod tidy -diff)
done

step "import rules and file sizes"
go test -count=1 ./hack/lint

step "generated files"
hack/scripts/generate.sh --check
