package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// OS returns the operating system's file system.
func OS() FS { return osFS{} }

type osFS struct{}

type osFile struct{ *os.File }

func (osFS) Create(name string) (File, error) {
	return openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

func (osFS) Open(name string) (File, error) { return openFile(name, os.O_RDWR) }

func openFile(name string, flag int) (File, error) {
	f, err := os.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Remove(name string) error     { return os.Remove(name) }
func (osFS) RemoveAll(name string) error  { return os.RemoveAll(name) }
func (osFS) Rename(from, to string) error { return os.Rename(from, to) }
func (osFS) MkdirAll(name string) error   { return os.MkdirAll(name, 0o700) }

func (osFS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (osFS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// call makes a system call, and retries it if it was interrupted by a signal. Other errors are never retried, because
// the kernel may drop dirty pages after a failed sync.
func call(name, path string, do func() error) error {
	for {
		err := do()
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EINTR) {
			return &os.PathError{Op: name, Path: path, Err: err}
		}
	}
}

func (osFS) Free(dir string) (free, size int64, err error) {
	var s unix.Statfs_t
	if err := call("statfs", dir, func() error { return unix.Statfs(dir, &s) }); err != nil {
		return 0, 0, err
	}
	return int64(s.Bavail) * blockBytes(&s), int64(s.Blocks) * blockBytes(&s), nil
}

// DirID returns an identifier for a directory that differs from that of every other directory, including those on other
// machines. It stays the same when the directory is renamed or the machine restarts. A copy of the files has a
// different DirID, but a copy of the whole file system has the same one.
//
// The identifier consists of the inode number and, if the file system records it, the creation time. The inode number
// alone would not be enough, because inode numbers are reused, and new file systems assign the same numbers to the same
// files.
func DirID(dir string) (string, error) {
	return fileID(dir)
}

func (osFS) Lock(name string) (io.Closer, error) {
	return lockFile(name, os.O_RDWR|os.O_CREATE, unix.LOCK_EX)
}

// lockFile opens a file with the given flags, and takes a flock of the given kind without waiting.
func lockFile(name string, flags, kind int) (io.Closer, error) {
	f, err := os.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}

	if err := unix.Flock(int(f.Fd()), kind|unix.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s: %w", name, ErrLocked)
		}
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}

	return fileLock{f}, nil
}

// fileLock is a locked file.
type fileLock struct{ file *os.File }

// Close releases the lock. Closing the file would not be enough, because a starting child process holds a copy of the
// descriptor until it calls exec, and would keep the lock until then.
func (l fileLock) Close() error {
	return errors.Join(unix.Flock(int(l.file.Fd()), unix.LOCK_UN), l.file.Close())
}

func (f osFile) Preallocate(size int64) error {
	now, err := f.Size()
	if err != nil || now >= size {
		return err
	}

	err = f.allocate(now, size)
	if errors.Is(err, errors.ErrUnsupported) {
		return f.Truncate(size)
	}
	return err
}

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
