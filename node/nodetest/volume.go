//go:build root

package nodetest

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// Volume is a file system of limited size.
type Volume struct {
	Dir string
	t   testing.TB
}

// MountVolume mounts a tmpfs of the given size in MiB. Call it before NewCluster, so that the members stop before the
// volume is unmounted. It must run as root on Linux, so it exists only with the build tag root.
func MountVolume(t testing.TB, mib int) Volume {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("only root can mount the small volumes for this test: run `sudo make test-root`")
	}

	v := Volume{Dir: t.TempDir(), t: t}
	v.run("mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%dm", mib), "raftsman-test", v.Dir)
	t.Cleanup(func() { v.run("umount", "-l", v.Dir) })
	return v
}

// Resize changes the size of the volume while it is in use.
func (v Volume) Resize(mib int) {
	v.t.Helper()
	v.run("mount", "-o", fmt.Sprintf("remount,size=%dm", mib), v.Dir)
}

func (v Volume) run(command string, args ...string) {
	v.t.Helper()
	if out, err := exec.Command(command, args...).CombinedOutput(); err != nil {
		v.t.Fatalf("run %s %v: %v: %s", command, args, err, out)
	}
}
