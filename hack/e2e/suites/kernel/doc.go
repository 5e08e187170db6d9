// Package kernel tests a member with a small memory limit on the kernel that most users have: Debian's, with
// cgroup v2 and transparent huge pages. Unlike cgroup v1, version 2 counts socket buffers against the memory limit.
//
// `make test-kernel` boots that kernel in QEMU, and runs the tests inside (boot.sh, init.sh). It needs Debian on amd64,
// but no KVM. The guest has no network device. Its clock counts instructions, so a busy host causes no timeouts.
//
//	RUN=PATTERN    only these tests
//	PROGRAM=FILE   test this raftsman program, for example an earlier release
package kernel
