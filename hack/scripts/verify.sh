#!/usr/bin/env bash
# Runs the static checks, or the one check that its argument names. A failed check reports how to fix it.
set -euo pipefail
cd "$(dirname "$0")/../.."

usage() {
  cat << 'END'
usage: make verify [RUN=NAME]

  (no RUN)   check scripts, linters, go.mod files, import rules, documentation and generated files
  lint       run only the linters: golangci-lint and actionlint

These two are not part of the default:

  vulncheck  look for known vulnerabilities in the code that the programs call
  cross      run the arm64 binary under an emulator, and compile for macOS and Windows; needs qemu-user and curl
END
}

case ${1:-} in
  "") ;;
  lint) exec hack/scripts/lint.sh ;;
  vulncheck) exec go tool -modfile=hack/tools/go.mod govulncheck ./... ;;
  cross) exec hack/scripts/cross.sh ;;
  help)
    usage
    exit
    ;;
  *)
    echo "unknown RUN=$1" >&2
    usage >&2
    exit 2
    ;;
esac

step() { echo "== verify: $*"; }

step scripts
for script in hack/scripts/*.sh hack/upgrade/*.sh hack/e2e/guides/*.sh .ci/run; do
  bash -n "$script" || { echo "$script is not valid bash"; exit 1; }
done

step "patches of the upgrade test"
git apply --check hack/upgrade/*.patch

step linters
hack/scripts/lint.sh

for module in . hack/devcluster hack/e2e hack/etcdtests hack/kubestorage hack/tools; do
  step "tidy $module"
  (cd "$module" && go mod tidy -diff)
done

step "import rules, style and documentation"
go test -vet=off -count=1 -tags integration ./hack/lint

step "generated files"
hack/scripts/generate.sh --check
