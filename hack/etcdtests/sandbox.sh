#!/usr/bin/env bash
# Prepares the new network, mount and PID namespaces of one test, and runs it: sandbox.sh PACKAGE FLAG...
# Everything that the test leaves behind, processes included, disappears with the namespaces.
set -euo pipefail
package=$1
shift

# One test finds the address of its machine by looking up the route to 8.8.8.8. No packet can leave the namespace.
ip link set lo up
ip address add 192.0.2.1/32 dev lo
ip route add local 8.8.8.8 dev lo src 192.0.2.1

mount -t tmpfs tmpfs /run

# The tests expect the layout of etcd's repository, and write into their working directory.
mkdir -p /run/bin "/run/tests/$package"
ln -s "$SUITE_FIXTURES" /run/tests/fixtures
ln -s "$SUITE_SERVER" /run/bin/etcd
ln -s "$SUITE_PROGRAMS"/{etcdctl,etcdutl} /run/bin
cd "/run/tests/$package"

# The tests hide most variables from their server, so shim.sh needs fixed paths.
ln -s "$SUITE_RAFTSMAN" /run/bin/raftsman
ln -s "$SUITE_PROGRAMS/etcd" /run/bin/real-etcd
touch /run/shim.log
echo "$*" > /run/test-flags

# EXPECT_DEBUG copies the output of all processes into the log. E2E_TEST_MINIMAL leaves out a third run of the
# common tests with --auto-tls.
status=0
HOME=/run TMPDIR=/run EXPECT_DEBUG=true E2E_TEST_MINIMAL=true "$SUITE_PROGRAMS/$package.test" "$@" || status=$?

echo
sort -u /run/shim.log
echo "sandbox: exit status $status"
