#!/usr/bin/env bash
# Runs the tests of the main module that have a build tag:
#
#   hack/scripts/test-tagged.sh integration|root PATTERN [FLAG ...]
#
# `go test -tags` alone would also repeat the other tests of their packages, which make test runs.
# PATTERN filters the tests unless it is empty. OPERATOR_TESTS, such as TestA|TestB, limits controllers/integration.
set -euo pipefail
cd "$(dirname "$0")/../.."
tag=$1
pattern=${2%%/*}
subtests=${2#"$pattern"}
shift 2

packages=()
names=()
while read -r file; do
  allowed='.*'
  [[ $file != ./controllers/integration/* ]] || allowed=${OPERATOR_TESTS:-.*}

  while read -r name; do
    if [[ $name != TestMain && $name =~ ^($allowed)$ && $name =~ ${pattern:-.} ]]; then
      packages+=("${file%/*}")
      names+=("$name")
    fi
  done < <(sed -n 's/^func \(Test[A-Za-z0-9_]*\)(.*/\1/p' "$file")
done < <(grep -rlw --include='*_test.go' "^//go:build $tag" ./api ./charts ./cmd ./controllers ./node)
[ ${#names[@]} -gt 0 ] || { echo "no test with the build tag $tag matches RUN=$pattern" >&2; exit 2; }

mapfile -t packages < <(printf '%s\n' "${packages[@]}" | sort -u)
selected=$(IFS='|' && echo "${names[*]}")
exec go test -vet=off -tags "$tag" -run "^($selected)\$$subtests" "$@" "${packages[@]}"
