#!/usr/bin/env bash
# Checks the platforms on which the tests do not run: under an emulator, the arm64 operator of a release starts, and
# its store serves a put and a get. The main module and its tests compile for macOS, and the kubectl plugin for Windows.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0

step() { echo "== cross: $*"; }
fail() {
  echo "hack/scripts/cross.sh: $*" >&2
  exit 1
}

qemu=$(command -v qemu-aarch64 || command -v qemu-aarch64-static) ||
  fail "qemu-aarch64 is not installed (on Debian: apt-get install qemu-user)"
command -v curl > /dev/null || fail "curl is not installed"

dir=$(mktemp -d)
member=
stop_member() {
  [ -n "$member" ] || return 0
  kill "$member" 2> /dev/null || true
  wait "$member" || true
  member=
}
trap 'stop_member; rm -rf "$dir"' EXIT

step "build for linux/arm64"
hack/scripts/binary.sh raftsman linux/arm64 "$dir/raftsman"
hack/scripts/binary.sh raftsman-operator linux/arm64 "$dir/raftsman-operator"

step "the operator's version under $qemu"
"$qemu" "$dir/raftsman-operator" --version

step "a put and a get under $qemu"
# Linux has all of 127.0.0.0/8 on loopback. A random address avoids the ports of other members on this machine.
host=127.$((RANDOM % 250 + 1)).$((RANDOM % 250 + 1)).1
"$qemu" "$dir/raftsman" node --name arm64 --data-dir "$dir/data" \
  --listen-client-urls "http://$host:2379" --listen-peer-urls "http://$host:2380" \
  --listen-metrics-urls "http://$host:2381" --listen-admin-urls "http://$host:2382" \
  > "$dir/log" 2>&1 &
member=$!

request() { curl --silent --show-error --fail --noproxy '*' --max-time 30 "$@"; }
request --retry 60 --retry-delay 1 --retry-all-errors "http://$host:2379/readyz" > /dev/null 2>&1 ||
  fail "the member is not ready after a minute. Its log: $(cat "$dir/log")"

key=$(printf greeting | base64)
value=$(printf 'hello from arm64' | base64)
request --data "{\"key\": \"$key\", \"value\": \"$value\"}" "http://$host:2379/v3/kv/put" > /dev/null
response=$(request --data "{\"key\": \"$key\"}" "http://$host:2379/v3/kv/range")
[[ $response == *"\"$value\""* ]] || fail "the get does not return the value of the put: $response"
echo "$response"
stop_member

step "build and vet for macOS"
GOOS=darwin go build ./...
GOOS=darwin go vet -tags integration ./...

step "vet the plugin for Windows"
GOOS=windows go vet ./cmd/kubectl-raft
