#!/bin/busybox sh
# shellcheck shell=sh
# The first process of the virtual machine that boot.sh starts.
export PATH=/bin
/bin/busybox --install -s /bin
mount -t devtmpfs devtmpfs /dev
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
echo +memory > /sys/fs/cgroup/cgroup.subtree_control

# TCP sizes its windows and buffers in packets, so they must be as small as on a real network.
ip link set lo up mtu 1500

echo "Linux $(uname -r), transparent huge pages: $(cat /sys/kernel/mm/transparent_hugepage/enabled)"
RAFTSMAN_KERNEL=/bin/raftsman tests -test.v -test.run "$(cat /pattern)"
echo "the tests exited with $?"
poweroff -f
