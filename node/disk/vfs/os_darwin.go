package vfs

import (
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// fileID returns a file's inode number and creation time.
func fileID(path string) (string, error) {
	var s unix.Stat_t
	if err := call("stat", path, func() error { return unix.Stat(path, &s) }); err != nil {
		return "", err
	}
	return fmt.Sprintf("%x-%x-%x", s.Ino, s.Btim.Sec, s.Btim.Nsec), nil
}

// IsMountPoint reports whether a file system is mounted at path. It returns false if that cannot be determined.
func IsMountPoint(path string) bool {
	var own, parent unix.Stat_t
	return unix.Lstat(path, &own) == nil && unix.Stat(filepath.Dir(path), &parent) == nil && own.Dev != parent.Dev
}

// blockBytes returns the unit in which statfs counts blocks.
func blockBytes(s *unix.Statfs_t) int64 { return int64(s.Bsize) }

// Sync uses F_FULLFSYNC, because fsync on macOS leaves the data in the drive's cache. Unlike os.File.Sync, it fails on
// a file system without F_FULLFSYNC, because such a file system cannot make the log durable.
func (f osFile) Sync() error {
	return call("fcntl F_FULLFSYNC", f.Name(), func() error {
		_, err := unix.FcntlInt(f.Fd(), unix.F_FULLFSYNC, 0)
		return err
	})
}

// allocate extends the file from current to size bytes, and allocates the disk space.
func (f osFile) allocate(current, size int64) error {
	store := unix.Fstore_t{
		Flags:   unix.F_ALLOCATEALL,
		Posmode: unix.F_PEOFPOSMODE,
		Length:  size - current,
	}
	err := call("fcntl F_PREALLOCATE", f.Name(), func() error {
		return unix.FcntlFstore(f.Fd(), unix.F_PREALLOCATE, &store)
	})
	if err != nil {
		return err
	}

	// F_PREALLOCATE allocates the space, but does not change the file size.
	return f.Truncate(size)
}

// DropCache ignores the hint, because macOS has no posix_fadvise.
func (osFile) DropCache() {}

func (osFile) IsCopyOnWrite() bool { return false }
