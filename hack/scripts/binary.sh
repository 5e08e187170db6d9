#!/usr/bin/env bash
# Builds a program of a release: hack/scripts/binary.sh PROGRAM OS/ARCHITECTURE FILE. FILE is absolute, or
# relative to the top of the repository. The flags are the Dockerfile's.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -eq 3 ] || { echo "usage: hack/scripts/binary.sh raftsman|raftsman-operator OS/ARCHITECTURE FILE" >&2; exit 2; }
echo "building $1 for $2" >&2
CGO_ENABLED=0 GOOS=${2%/*} GOARCH=${2#*/} go build -trimpath -ldflags "-s -w" -o "$3" "./cmd/$1"
