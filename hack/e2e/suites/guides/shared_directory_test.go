package guides

import (
	"context"
	"syscall"
	"testing"

	fusefs "github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest"
)

// sharedDirectory reports its space as a directory does that a Mac shares with a container: 1 of 4 GiB is free.
type sharedDirectory struct{ fusefs.Inode }

func (*sharedDirectory) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	out.Bsize = 1 << 20
	out.Frsize = 4 << 10
	out.Blocks = 1 << 20
	out.Bavail = 1 << 18
	return 0
}

func TestSpaceOfSharedDirectory(t *testing.T) {
	skipUnlessEnabled(t)

	dir := t.TempDir()
	options := &fusefs.Options{MountOptions: fuse.MountOptions{DirectMount: true}}
	server, err := fusefs.Mount(dir, &sharedDirectory{}, options)
	nodetest.NoError(t, err)
	t.Cleanup(func() { nodetest.NoError(t, server.Unmount()) })

	if free, size, err := vfs.OS().Free(dir); err != nil || free != 1<<30 || size != 4<<30 {
		t.Errorf("%d of %d bytes are free (%v), want 1 of 4 GiB", free, size, err)
	}
}
