#!/usr/bin/env bash
# Installs Debian's Docker and Compose in a sandbox, starts the daemon, and provides the base image of the Dockerfile.
set -euo pipefail
grep -qz '^container=sandbox$' /proc/1/environ || { echo "run this script only in sandbox.sh" >&2; exit 2; }

apt-get install -qq docker.io jq
install -D /downloads/compose/bin/docker-compose /usr/local/lib/docker/cli-plugins/docker-compose

# Go's caches have gigabytes, too much for an image, and a build cannot mount directories. So this runtime mounts them
# into the containers of the base image, which it knows by a variable. It leaves all other containers as they are.
cat > /usr/local/bin/runc-with-go << 'END'
#!/bin/sh
if grep -qs '"GOCACHE=/go/cache"' config.json && ! grep -q '"source": "/go"' config.json; then
  config=$(jq '.mounts += [("/usr", "/go") | {destination: ., source: ., options: ["rbind"]}]' config.json)
  printf %s "$config" > config.json
fi
exec runc "$@"
END
chmod +x /usr/local/bin/runc-with-go

setsid --fork dockerd --data-root /scratch/docker --exec-opt native.cgroupdriver=cgroupfs \
  --add-runtime with-go=/usr/local/bin/runc-with-go --default-runtime with-go > /var/log/docker.log 2>&1
if ! timeout 1m sh -c 'until docker info; do sleep 0.1; done' > /dev/null 2>&1; then
  cat /var/log/docker.log >&2
  exit 1
fi

# Only an image from a registry has a digest.
sed -i 's/@sha256:[0-9a-f]*//' Dockerfile
(cd / && tar --create --no-recursion bin lib* tmp) |
  docker import --change "ENV PATH=$PATH GOCACHE=$GOCACHE GOMODCACHE=$GOMODCACHE GOPROXY=off" \
    - "$(grep -o 'golang:[0-9.]*' Dockerfile)"
