#!/usr/bin/env bash
# The part of `make test-upgrade` that needs no Kubernetes. The patches in this directory make a next release.
set -euo pipefail
cd "$(dirname "$0")/../.."

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
run_tests() { go test -vet=off -count=1 -overlay "$dir/overlay.json" "$@"; }

for change in rule command layout; do
  echo "==> a changed $change without a new version must fail the tests"
  hack/upgrade/overlay.sh "$dir" "$change"
  if run_tests ./node/compatibility > "$dir/output" 2>&1 || ! grep -m1 'this needs a new version' "$dir/output"; then
    cat "$dir/output"
    echo "the tests do not ask for a new version" >&2
    exit 1
  fi
done

echo "==> with a new version, the data of all earlier releases is read and written as before"
hack/upgrade/overlay.sh "$dir"
run_tests ./node/compatibility -skip TestHighestVersionIsRecorded

echo "==> the simulator runs both versions: a quarter of its seeds upgrade the cluster"
run_tests ./node/sim -run 'TestSim$' -v -sim.seeds 400
