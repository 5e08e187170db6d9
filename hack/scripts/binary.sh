#!/usr/bin/env bash
# Builds the binary of a release for Linux: hack/scripts/binary.sh ARCHITECTURE FILE. The flags are the Dockerfile's.
set -euo pipefail
[ $# -eq 2 ] || { echo "usage: hack/scripts/binary.sh amd64|arm64 FILE" >&2; exit 2; }
CGO_ENABLED=0 GOOS=linux GOARCH=$1 go build -trimpath -ldflags "-s -w" -o "$2" "$(dirname "$0")/../../cmd/raftsman"
