package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// ReadOnlyOS returns a read-only view of the operating system's file system, for tools that must not change anything
// and may lack write permission. Its files cannot be written, and methods that would change a directory return an error
// that matches syscall.EROFS. Its locks conflict with the locks taken through OS, but not with each other.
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
	if errors.Is(err, fs.ErrNotExist) { // no process holds the lock, because that would have created the file
		return io.NopCloser(nil), nil
	}
	return lock, err
}
