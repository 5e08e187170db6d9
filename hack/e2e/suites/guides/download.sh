#!/usr/bin/env bash
# Downloads into a directory what the sandboxes install: download.sh DIRECTORY. It installs nothing on this machine.
set -euo pipefail
cd "$(dirname "$0")/../../../.."
fail() { echo "the guides cannot run: $*" >&2; exit 1; }
[ "$(id -u)" = 0 ] || fail "they need root on Debian 12"
downloads=$1

mkdir -p "$downloads/debian/partial"
download_packages() {
  apt-get install -qq --download-only --no-install-recommends -o Dir::Cache::archives="$downloads/debian" \
    -o DPkg::Lock::Timeout=120 curl docker.io haproxy iproute2 jq nginx-light procps systemd
}
download_packages 2> /dev/null || { apt-get update -qq && download_packages; }

# The sandboxes need the package lists of this moment. After a later update, apt would ask for other versions.
rm -rf "$downloads/lists"
cp -a /var/lib/apt/lists "$downloads/lists"

# Debian 12 has only version 1 of Compose.
if [ ! -x "$downloads/compose/bin/docker-compose" ]; then
  command -v micromamba > /dev/null || fail "install micromamba, which downloads Compose"
  micromamba create --quiet --yes --no-deps --prefix "$downloads/compose" --channel conda-forge docker-compose
fi

# Debian 12 has no Traefik.
if [ ! -x "$downloads/traefik/bin/traefik" ]; then
  command -v micromamba > /dev/null || fail "install micromamba, which downloads Traefik"
  micromamba create --quiet --yes --no-deps --prefix "$downloads/traefik" --channel conda-forge traefik
fi

# What a sandbox compiles is lost with it. The modules and packages of the image stay in Go's caches if they come first.
go mod download
go build ./cmd/raftsman ./cmd/raftsman-operator
go build -C hack/devcluster/programs -o /dev/null go.etcd.io/etcd/etcdctl/v3
