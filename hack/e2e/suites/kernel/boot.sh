#!/usr/bin/env bash
# Runs the tests of this directory in a virtual machine: boot.sh RAFTSMAN [PATTERN]. See doc.go.
set -euo pipefail
raftsman=$(realpath "$1")
pattern=${2:-}
cd "$(dirname "$0")"
PATH=$PATH:/usr/sbin
fail() { echo "make test-kernel: $*" >&2; exit 1; }

if ! command -v qemu-system-x86_64 > /dev/null || ! command -v mkfs.ext4 > /dev/null; then
  [ "$(id -u)" = 0 ] || fail "install QEMU: apt-get install qemu-system-x86 e2fsprogs"
  apt-get update -qq
  apt-get install -y -qq --no-install-recommends qemu-system-x86 e2fsprogs
fi

# The guest's packages are unpacked, not installed. The kernel for clouds needs no module to mount ext4 on NVMe.
packages=${XDG_CACHE_HOME:-$HOME/.cache}/raftsman/kernel
download() (
  rm -rf "$packages.new" && mkdir -p "$packages.new" && cd "$packages.new" &&
    image=$(apt-cache depends linux-image-cloud-amd64 | grep -om 1 'linux-image-[0-9].*') &&
    apt-get download -qq "$image" busybox-static &&
    dpkg --extract linux-image-*.deb . && dpkg --extract busybox-static*.deb . &&
    mv "$packages.new" "$packages"
)
[ -d "$packages" ] || download || { apt-get update -qq && download; } || fail "cannot download Debian's kernel"

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
mkdir -p "$dir"/root/{bin,dev,proc,sys,tmp}
cp "$(find "$packages" -path '*/bin/busybox')" "$dir/root/bin/"
cp "$raftsman" "$dir/root/bin/raftsman"
install -m 755 init.sh "$dir/root/init"
printf %s "$pattern" > "$dir/root/pattern"
go test -vet=off -c -ldflags '-s -w' -o "$dir/root/bin/tests" .
mkfs.ext4 -q -d "$dir/root" "$dir/disk" 2G > /dev/null

timeout --foreground 40m qemu-system-x86_64 -accel tcg -icount shift=0 -cpu Westmere -m 1536 \
  -nic none -display none -serial stdio -no-reboot \
  -drive "file=$dir/disk,if=none,id=disk,format=raw,cache=unsafe" -device nvme,drive=disk,serial=disk \
  -kernel "$packages"/boot/vmlinuz-* -append 'root=/dev/nvme0n1 rootwait rw init=/init console=ttyS0 quiet panic=-1' \
  < /dev/null | sed -u 's/\r$//' | tee "$dir/console"

grep -aq '^--- PASS' "$dir/console" || fail "no test has passed"
grep -aqx 'the tests exited with 0' "$dir/console" || fail "a test has failed"
