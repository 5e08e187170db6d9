package vfs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// fileID returns a file's inode number and creation time.
func fileID(path string) (string, error) {
	var s unix.Statx_t
	err := call("statx", path, func() error {
		return unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME, &s)
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%x-%x-%x", s.Ino, s.Btime.Sec, s.Btime.Nsec), nil
}

// IsMountPoint reports whether a file system is mounted at path, including by a bind mount. It returns false if that
// cannot be determined, as on kernels before Linux 5.8.
func IsMountPoint(path string) bool {
	var s unix.Statx_t
	err := call("statx", path, func() error { return unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, 0, &s) })
	return err == nil && s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

// blockBytes returns the unit in which statfs counts blocks. That is Frsize, because Bsize is only the preferred write
// size. For example, in a directory that a Mac shares with a container, Bsize is 1 MiB and Frsize is 4 KiB.
func blockBytes(s *unix.Statfs_t) int64 { return s.Frsize }

func (f osFile) Sync() error {
	return call("fdatasync", f.Name(), func() error { return unix.Fdatasync(int(f.Fd())) })
}

// allocate extends the file to size bytes, and allocates the disk space.
func (f osFile) allocate(_, size int64) error {
	return call("fallocate", f.Name(), func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
}

func (f osFile) DropCache() { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

// zfsMagic is the statfs type of ZFS. Package unix lacks it, because ZFS is not part of Linux.
const zfsMagic = 0x2fc12fc1

func (f osFile) IsCopyOnWrite() bool {
	var s unix.Statfs_t
	err := call("fstatfs", f.Name(), func() error { return unix.Fstatfs(int(f.Fd()), &s) })
	kind := uint32(s.Type) // the field is signed on some architectures
	return err == nil && (kind == unix.BTRFS_SUPER_MAGIC || kind == zfsMagic)
}
