#!/usr/bin/env bash
# Usage: overlay.sh DIR [PATCH...]
#
# Applies patches of this directory, by default all, to copies of their files in DIR, and writes DIR/overlay.json for
# `go build -overlay`. The working tree stays as it is.
set -euo pipefail

mkdir -p "${1:?usage: overlay.sh DIR [PATCH...]}"
dir=$(cd "$1" && pwd)
shift
(($# > 0)) || set -- rule command layout
cd "$(dirname "$0")/../.."

patches=()
for name; do
  patches+=("$PWD/hack/upgrade/$name.patch")
done

entries=""
for file in $(sed -n 's|^+++ b/||p' "${patches[@]}" | sort -u); do
  mkdir -p "$dir/$(dirname "$file")"
  cp "$file" "$dir/$file"
  entries+="${entries:+,}\"$PWD/$file\":\"$dir/$file\""
done

# Git must not find a repository around DIR: it would take the paths to be relative to that.
if ! GIT_CEILING_DIRECTORIES=$(dirname "$dir") git -C "$dir" apply "${patches[@]}"; then
  echo "adapt the patches in hack/upgrade to the changed source" >&2
  exit 1
fi
echo "{\"Replace\":{$entries}}" > "$dir/overlay.json"
