#!/usr/bin/env bash
# Builds the binary of a release for Linux: hack/scripts/binary.sh ARCHITECTURE FILE. FILE is absolute, or relative to
# the top of the repository. The flags are the Dockerfile's.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -eq 2 ] || { echo "usage: hack/scripts/binary.sh amd64|arm64 FILE" >&2; exit 2; }
CGO_ENABLED=0 GOOS=linux GOARCH=$1 go build -trimpath -ldflags "-s -w" -o "$2" ./cmd/raftsman
