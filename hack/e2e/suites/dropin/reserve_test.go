//go:build linux

package dropin

import (
	"syscall"
	"testing"
)

// TestRefuseTooLittleSpaceForWrites has room for the converted data, but not for the reserve. etcd accepts writes on
// such a volume, so it must not be locked out in favor of a cluster that rejects them.
func TestRefuseTooLittleSpaceForWrites(t *testing.T) {
	begin(t)
	const (
		reserveFlag = "--low-space-bytes=209715200"
		free        = 150 << 20
	)

	for _, test := range []struct {
		name        string
		size, short int
	}{
		{name: "the only member", size: 1, short: 0},
		{name: "one of three members", size: 3, short: 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, test.size)
			short := c.members[test.short]
			short.mountDisk()
			c.start(etcd)
			c.write()
			c.stop(syscall.SIGTERM)

			short.leaveFree(free)
			short.flags = []string{reserveFlag}
			c.requireRefusal("would reject writes")

			short.flags = nil
			c.requireEtcdWorks(etcd)
			c.stop(syscall.SIGTERM)

			// The conversion continues by itself once there is room.
			short.flags = []string{reserveFlag}
			c.start(raftsman)
			c.members[0].awaitOutput(refusalMessage, "would reject writes", short.name)
			short.leaveFree(diskSize)
			c.requireConverted()
		})
	}
}
