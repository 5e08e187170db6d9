#!/usr/bin/env bash
# Usage: build.sh NAME [PROGRAM...]
#
# Builds programs of a release in releases.txt from this repository's history, by default only raftsman. It prints a
# directory in the user's cache, which has the programs and, in its subdirectory source, the release's source tree.
set -euo pipefail
cd "$(dirname "$0")/../.."

name=${1:?usage: build.sh NAME [PROGRAM...]}
shift
commit=$(awk -v name="$name" '$1 != "#" && $2 == name {print $1}' hack/upgrade/releases.txt)
if [ -z "$commit" ]; then
  echo "hack/upgrade/releases.txt has no release named $name" >&2
  exit 2
fi

dir=${XDG_CACHE_HOME:-$HOME/.cache}/raftsman/releases/$commit
mkdir -p "$dir"

# Parallel tests wait for each other. Everything gets its final name only when it is complete, so that an interrupted
# run leaves nothing that the next run would trust.
exec 9> "$dir/lock"
flock 9

if [ ! -d "$dir/source" ]; then
  if ! git cat-file -e "$commit" 2> /dev/null; then
    echo "this clone lacks commit $commit of release $name: run git fetch --unshallow" >&2
    exit 1
  fi
  rm -rf "$dir/partial"
  mkdir "$dir/partial"
  git archive "$commit" | tar -x -C "$dir/partial"
  mv "$dir/partial" "$dir/source"
fi

for program in "${@:-raftsman}"; do
  [ ! -x "$dir/$program" ] || continue
  echo "building $program of release $name" >&2
  # These are the Makefile's settings, so unchanged packages come from Go's build cache.
  CGO_ENABLED=0 go build -C "$dir/source" -trimpath -gcflags=all=-dwarf=false -buildvcs=false -ldflags '-s -w' \
    -o "$dir/$program.partial" "./cmd/$program"
  mv "$dir/$program.partial" "$dir/$program"
done
echo "$dir"
