#!/usr/bin/env bash
# Tests a build whose highest cluster version changes a rule, a command and the store's layout, with the patches in this
# directory. The real releases cannot show that such changes work, because so far they differ in none of these.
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

echo "==> the changes leave the data of all earlier cluster versions as it was"
highest=$(sed -n 's/^const Version = "\(.*\)\..*"$/\1/p' cmd/internal/release/release.go)
hack/upgrade/overlay.sh "$dir"
run_tests ./node/compatibility -run TestRecordedReleases -skip "TestRecordedReleases/^$highest\$"

echo "==> the simulator runs both versions: a quarter of its seeds upgrade the cluster"
run_tests ./node/sim -run 'TestSim$' -v -sim.seeds 400
