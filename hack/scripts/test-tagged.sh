#!/usr/bin/env bash
# Runs the tests of the main module that have a build tag: hack/scripts/test-tagged.sh integration|root [FLAG ...].
# `go test -tags` alone would also repeat the other tests of their packages, which make test runs.
set -euo pipefail
cd "$(dirname "$0")/../.."
tag=$1
shift

mapfile -t files < <(grep -rlw --include='*_test.go' "^//go:build $tag" ./api ./charts ./cmd ./controllers ./node)
[ ${#files[@]} -gt 0 ] || { echo "no test has the build tag $tag" >&2; exit 2; }
mapfile -t packages < <(dirname "${files[@]}" | sort -u)
names=$(sed -n 's/^func \(Test[A-Za-z0-9_]*\)(.*/\1/p' "${files[@]}" | paste -sd '|')

exec go test -vet=off -tags "$tag" -run "^($names)\$" "$@" "${packages[@]}"
