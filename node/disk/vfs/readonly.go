package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// ReadOnlyOS returns the file system of the operating system for a tool that must change nothing, and may have no
// permission to. Its files cannot be written, and the errors of methods that would change a directory match
// syscall.EROFS. Its locks conflict with the locks of OS, but not with each other.
func ReadOnlyOS() FS { return readOnlyFS{} }

type readOnlyFS struct{ osFS }

func refuse(op, name string) error { return &fs.PathError{Op: op, Path: name, Err: unix.EROFS} }

func (readOnlyFS) Create(name string) (File, error) { return nil, refuse("create", name) }
func (readOnlyFS) Remove(name string) error         { return refuse("remove", name) }
func (readOnlyFS) RemoveAll(name string) error      { return refuse("remove", name) }
func (readOnlyFS) Rename(from, _ string) error      { return refuse("rename", from) }
func (readOnlyFS) MkdirAll(name string) error       { return refuse("mkdir", name) }

func (readOnlyFS) Open(name string) (File, error) { return openFile(name, os.O_RDONLY) }

func (readOnlyFS) Lock(name string) (io.Closer, error) {
	lock, err := lockFile(name, os.O_RDONLY, unix.LOCK_SH)
	if errors.Is(err, fs.ErrNotExist) { // a process that holds the lock has created the file
		return io.NopCloser(nil), nil
	}
	return lock, err
}
