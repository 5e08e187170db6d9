package vfs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// fileID returns the inode number and the creation time of a file.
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

// IsMountPoint reports whether a file system is mounted at a path, also by a bind mount. It returns false if it cannot
// tell, as before Linux 5.8.
func IsMountPoint(path string) bool {
	var s unix.Statx_t
	err := call("statx", path, func() error { return unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, 0, &s) })
	return err == nil && s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

// blockBytes returns the unit in which statfs counts blocks. Bsize is only the preferred size of a write: in a
// directory that a Mac shares with a container it is 1 MiB, and the unit is 4 KiB.
func blockBytes(s *unix.Statfs_t) int64 { return s.Frsize }

func (f osFile) Sync() error {
	return call("fdatasync", f.Name(), func() error { return unix.Fdatasync(int(f.Fd())) })
}

// allocate extends the file to size, with reserved space.
func (f osFile) allocate(_, size int64) error {
	return call("fallocate", f.Name(), func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
}

func (f osFile) DropCache() { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
