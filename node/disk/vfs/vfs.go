// Package vfs abstracts the file operations that the log and the data directory need. OS is the file system of the
// operating system. Package vfstest has file systems for tests, and the tests that every implementation must pass.
package vfs

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
)

// ErrLocked: another process holds the lock.
var ErrLocked = errors.New("locked by another process")

// File is an open file that is read and written at offsets. Methods may be called concurrently; the caller orders
// overlapping writes.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes written data and the file's size durable (fdatasync).
	Sync() error
	// Truncate sets the size. Bytes beyond it are lost, new bytes read as zeros.
	Truncate(size int64) error
	// Preallocate reserves space and extends the file with zeros to at least this size.
	Preallocate(size int64) error
	Size() (int64, error)
	// DropCache is a hint that the file will hardly be read again. The operating system may drop the durable part of it
	// from its cache. The content does not change.
	DropCache()
}

// FS is a file system. The creation, renaming or removal of a file is durable after SyncDir of its directory.
type FS interface {
	// Create creates an empty file. The error for an existing one matches fs.ErrExist.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing. The error for a missing one matches fs.ErrNotExist.
	Open(name string) (File, error)
	Remove(name string) error
	// RemoveAll removes a file or a directory with its content. A missing one is no error.
	RemoveAll(name string) error
	Rename(from, to string) error
	MkdirAll(name string) error
	// List returns the sorted names in a directory. The error for a missing one matches fs.ErrNotExist.
	List(dir string) ([]string, error)
	SyncDir(dir string) error
	// Free returns the free space for this user and the total size, in bytes, of the file system that holds dir.
	Free(dir string) (free, size int64, err error)
	// Lock takes an exclusive lock, which is held until it is closed or the process ends. The error matches ErrLocked
	// if another process holds it.
	Lock(name string) (io.Closer, error)
}

// ReadFile reads a file of at most limit bytes. A larger one is an error.
func ReadFile(fsys FS, name string, limit int64) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, errors.New(name + ": file is too large")
	}

	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); err != nil && !(errors.Is(err, io.EOF) && n == len(b)) {
		return nil, err
	}
	return b, nil
}

// WriteFile replaces a file atomically and durably: it writes and syncs a temporary file, renames it and syncs the
// directory. After an error of the file system, the file has either its old or its new content.
func WriteFile(fsys FS, dir, name string, data []byte) error {
	return writeFile(fsys, dir, name, data, false)
}

// ReplaceFile is WriteFile for a file that another process may delete. If the file is missing, it leaves nothing
// behind, and the error matches fs.ErrNotExist. It checks this after the slow sync, immediately before the rename.
func ReplaceFile(fsys FS, dir, name string, data []byte) error {
	return writeFile(fsys, dir, name, data, true)
}

func writeFile(fsys FS, dir, name string, data []byte, mustExist bool) error {
	path := filepath.Join(dir, name)
	temp := path + ".tmp"
	if err := fsys.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	f, err := fsys.Create(temp)
	if err != nil {
		return err
	}

	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}

	if mustExist {
		old, err := fsys.Open(path)
		if err != nil {
			return errors.Join(err, fsys.RemoveAll(temp))
		}
		defer old.Close()
	}
	if err := fsys.Rename(temp, path); err != nil {
		return err
	}

	return fsys.SyncDir(dir)
}
