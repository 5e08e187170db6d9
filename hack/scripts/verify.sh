#!/usr/bin/env bash
# Runs the static checks: hack/scripts/verify.sh MODULE... A failed check reports how to fix it.
set -euo pipefail
cd "$(dirname "$0")/../.."

step() { echo "== verify: $*"; }

step scripts
for script in hack/scripts/*.sh hack/upgrade/*.sh hack/e2e/suites/guides/*.sh .ci/run; do
  bash -n "$script" || { echo "$script is not valid bash"; exit 1; }
done

step "patches of the upgrade test"
git apply --check hack/upgrade/*.patch

step linters
hack/scripts/lint.sh "$@"

for module in "$@"; do
  step "tidy $module"
  (cd "$module" && go mod tidy -diff)
done

step "import rules, style and documentation"
go test -vet=off -count=1 -tags integration ./hack/lint

step "generated files"
hack/scripts/generate.sh --check

# This step reads a generated file, so it must follow the check that the file is up to date.
step "names that users' programs depend on"
go test -C hack/tools -vet=off ./surface
go run -C hack/tools ./surface check "$PWD"
