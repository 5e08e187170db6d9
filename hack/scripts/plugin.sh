#!/usr/bin/env bash
# Writes the archives of the kubectl plugin and its manifest for krew: hack/scripts/plugin.sh VERSION URL DIRECTORY.
# URL is the repository whose releases will have the archives. PLATFORMS selects others than the default.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -eq 3 ] || { echo "usage: hack/scripts/plugin.sh VERSION URL DIRECTORY" >&2; exit 2; }
version=$1 repository=$2 out=$(realpath -m "$3")
platforms=${PLATFORMS:-linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out"
cp LICENSE "$work"

cat > "$work/raft.yaml" <<EOF
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: raft
spec:
  version: v$version
  homepage: $repository
  shortDescription: Inspect and operate Raftsman clusters
  description: |
    Shows the status, the logs and the disk usage of a RaftCluster, opens its
    live page, runs etcdctl on it, takes backups, and restarts or replaces its
    members. It works without the operator and without a quorum.
  caveats: |
    The command etcdctl needs the program etcdctl in your PATH.
    For completion, add a link kubectl_complete-raft to kubectl-raft in your PATH.
  platforms:
EOF

for platform in $platforms; do
  os=${platform%/*} arch=${platform#*/}
  program=kubectl-raft
  [ "$os" != windows ] || program=kubectl-raft.exe
  echo "building kubectl-raft for $platform" >&2
  CGO_ENABLED=0 GOOS=$os GOARCH=$arch go build -trimpath -ldflags "-s -w" -o "$work/$program" ./cmd/kubectl-raft

  # Windows has tar, too. Fixed owners and times make the archive the same in every build.
  archive=kubectl-raft-$version-$os-$arch.tar.gz
  tar -C "$work" --owner=0 --group=0 --numeric-owner --mtime=@0 --mode=u=rwX,go=rX -c "$program" LICENSE |
    gzip -n > "$out/$archive"

  cat >> "$work/raft.yaml" <<EOF
  - selector:
      matchLabels: {os: $os, arch: $arch}
    uri: $repository/releases/download/v$version/$archive
    sha256: "$(sha256sum < "$out/$archive" | cut -d ' ' -f 1)"
    bin: $program
EOF
done

mv "$work/raft.yaml" "$out/raft.yaml"
