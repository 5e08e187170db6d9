//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	fusefs "github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"raftsman.dev/hack/e2e/lib/members"
)

// disk is a FUSE file system for the data of one member. It passes all operations on to another directory, except that
// fsync can be slow, hang or fail, and writes can hang. The member runs the unmodified binary.
type disk struct {
	server *fuse.Server
	state  atomic.Pointer[fsyncState]
}

// fsyncState is the behaviour of fsync: it waits until hang is closed, unless hang is nil, and returns errno.
type fsyncState struct {
	hang   chan struct{}
	errno  syscall.Errno
	delay  time.Duration // added to every fsync
	frozen bool          // writes wait for hang too
	seen   atomic.Int64  // number of affected calls
}

// diskNode is a file or directory.
type diskNode struct {
	*fusefs.LoopbackNode
	d *disk
}

// WrapChild implements fs.NodeWrapChilder.
func (n *diskNode) WrapChild(_ context.Context, ops fusefs.InodeEmbedder) fusefs.InodeEmbedder {
	return &diskNode{ops.(*fusefs.LoopbackNode), n.d}
}

// Fsync implements fs.NodeFsyncer, for fsync and fdatasync of files and of directories.
func (n *diskNode) Fsync(_ context.Context, f fusefs.FileHandle, flags uint32) syscall.Errno {
	if s := n.d.state.Load(); s.hang != nil || s.errno != 0 || s.delay > 0 {
		s.seen.Add(1)
		pause(context.Background(), s.delay)
		if s.hang != nil {
			<-s.hang
		}
		if s.errno != 0 {
			return s.errno
		}
	}
	if file, ok := f.(fusefs.FileFsyncer); ok {
		return file.Fsync(context.Background(), flags)
	}
	return 0 // a directory: its entries are in the kernel's cache, and this test has no power failures
}

// Write implements fs.NodeWriter.
func (n *diskNode) Write(ctx context.Context, f fusefs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	if s := n.d.state.Load(); s.frozen {
		s.seen.Add(1)
		<-s.hang
	}
	return f.(fusefs.FileWriter).Write(ctx, data, offset)
}

// mountDisk moves the data of a stopped member to a new disk.
func (g *group) mountDisk(m *member) *disk {
	g.t.Helper()
	d, err := newDisk(m.Dir)
	if err != nil {
		g.t.Fatal(err)
	}

	g.heals, g.unmounts = append(g.heals, d.heal), append(g.unmounts, d.server.Unmount)
	return d
}

// newDisk mounts a disk at dir, with the files that dir has.
func newDisk(dir string) (*disk, error) {
	under := dir + ".disk"
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.Rename(dir, under), os.Mkdir(dir, 0o700)); err != nil {
		return nil, err
	}

	root, err := fusefs.NewLoopbackRoot(under)
	if err != nil {
		return nil, err
	}

	// No process may start between the mount and keepFuse.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	d := &disk{}
	d.state.Store(&fsyncState{})
	d.server, err = fusefs.Mount(dir, &diskNode{root.(*fusefs.LoopbackNode), d}, &fusefs.Options{
		MountOptions: fuse.MountOptions{
			DirectMountStrict:    true,
			FsName:               "torture",
			Name:                 "torture",
			DisabledCapabilities: fuse.CAP_PASSTHROUGH, // writes would bypass diskNode.Write
		},
	})
	if err != nil {
		return nil, fmt.Errorf("mount a file system in user space at %s (is there a /dev/fuse?): %w", dir, err)
	}
	return d, keepFuse()
}

// keepFuse closes the descriptors of /dev/fuse on exec. A member that inherits the descriptor of its own disk would
// keep that file system alive after the end of this process, and wait for it forever.
func keepFuse() error {
	const mine = "/proc/self/fd"
	all, err := os.ReadDir(mine)
	if err != nil {
		return err
	}

	found := 0
	for _, entry := range all {
		target, err := os.Readlink(filepath.Join(mine, entry.Name()))
		if err != nil || target != "/dev/fuse" {
			continue // closed in the meantime, or another file
		}
		fd, err := strconv.Atoi(entry.Name())
		if err != nil {
			return err
		}
		syscall.CloseOnExec(fd)
		found++
	}

	if found == 0 {
		return errors.New("this process has no descriptor of /dev/fuse")
	}
	return nil
}

// hang makes every fsync wait until heal.
func (d *disk) hang() *fsyncState { return d.become(&fsyncState{hang: make(chan struct{})}) }

// freeze makes every write and every fsync wait until heal.
func (d *disk) freeze() *fsyncState {
	return d.become(&fsyncState{hang: make(chan struct{}), frozen: true})
}

// slow adds a delay to every fsync.
func (d *disk) slow(delay time.Duration) *fsyncState { return d.become(&fsyncState{delay: delay}) }

// failing makes every fsync fail with errno.
func (d *disk) failing(errno syscall.Errno) *fsyncState { return d.become(&fsyncState{errno: errno}) }

// heal ends all waiting calls, and fsync works again.
func (d *disk) heal() { d.become(&fsyncState{}) }

func (d *disk) become(s *fsyncState) *fsyncState {
	if before := d.state.Swap(s); before.hang != nil {
		close(before.hang)
	}
	return s
}

// mountSmall moves the data of a stopped member to a tmpfs of the given size.
func (g *group) mountSmall(m *member, bytes int64) {
	g.t.Helper()
	before := m.Dir + ".before"
	if err := errors.Join(os.Rename(m.Dir, before), os.Mkdir(m.Dir, 0o700)); err != nil {
		g.t.Fatal(err)
	}
	if err := syscall.Mount("torture", m.Dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", bytes)); err != nil {
		g.t.Fatalf("mount a small file system at %s: %v", m.Dir, err)
	}

	g.unmounts = append(g.unmounts, func() error { return syscall.Unmount(m.Dir, 0) })
	if err := os.CopyFS(m.Dir, os.DirFS(before)); err != nil {
		g.t.Fatal(err)
	}
}

// mountExt4 moves the data of a stopped member to ext4 with a journal, on a device of the given size.
func (g *group) mountExt4(m *member, bytes int64) {
	g.t.Helper()
	if err := members.MountExt4(m.Dir, bytes); err != nil {
		g.t.Fatal(err)
	}
	g.unmounts = append(g.unmounts, func() error { return syscall.Unmount(m.Dir, 0) })

	// mkfs has turned the space that the log had reserved into holes.
	files, _ := filepath.Glob(filepath.Join(m.Dir, "member", "log", "*")) // the pattern is valid
	for _, path := range files {
		if err := allocateHoles(path); err != nil {
			g.t.Fatal(err)
		}
	}
}

func allocateHoles(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	return syscall.Fallocate(int(f.Fd()), 0, 0, info.Size())
}

// onJournal returns the scenario with all its temporary directories on a new ext4 file system with a journal.
func onJournal(scenario func(*testing.T)) func(*testing.T) {
	const bytes = 8 << 30 // the image is sparse

	return func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "ext4")
		if err := members.MountExt4(dir, bytes); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			// A disk that was unmounted may have left files open in this process.
			if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})

		// A test chooses the parent of its temporary directories once, so the scenario is a subtest.
		t.Setenv("GOTMPDIR", dir)
		t.Run("ext4", func(t *testing.T) {
			if got := t.TempDir(); !strings.HasPrefix(got, dir) {
				t.Fatalf("the temporary directory %s is not in %s", got, dir)
			}
			scenario(t)
		})
	}
}

// space returns the free space of a directory's file system in bytes.
func space(t *testing.T, dir string) int64 {
	t.Helper()
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		t.Fatal(err)
	}
	return int64(s.Bavail) * s.Bsize
}

// fill allocates all free space except for leave bytes. free releases it.
func fill(t *testing.T, dir string, leave int64) (free func()) {
	t.Helper()
	ballast := filepath.Join(dir, "lost+found") // a member does not warn about this name
	f, err := os.Create(ballast)
	if err != nil {
		t.Fatal(err)
	}

	for range 100 { // the member may take some of the space after it was measured
		if err = syscall.Fallocate(int(f.Fd()), 0, 0, space(t, dir)-leave); !errors.Is(err, syscall.ENOSPC) {
			break
		}
		if space(t, dir) <= leave { // ext4 keeps what a failed call has allocated
			err = nil
			break
		}
	}

	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}

	return func() {
		if err := os.Remove(ballast); err != nil {
			t.Error(err)
		}
	}
}
