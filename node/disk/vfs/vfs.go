// Package vfs abstracts the file operations that the write-ahead log and the data directory need. OS returns the real
// implementation. Package vfstest provides implementations for tests, and the tests that every implementation must
// pass.
package vfs

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
)

// ErrLocked is returned if another process holds the lock.
var ErrLocked = errors.New("locked by another process")

// File is an open file that is read and written at explicit offsets. Its methods may be called concurrently, but the
// caller must order overlapping writes.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes written data and the file's size durable (fdatasync).
	Sync() error
	// Truncate sets the file's size. Bytes beyond that size are lost, and new bytes read as zeros.
	Truncate(size int64) error
	// Preallocate allocates disk space, and extends the file with zeros to at least the given size. With copy-on-write,
	// later writes may need more space nevertheless.
	Preallocate(size int64) error
	// IsCopyOnWrite reports whether the file system is known to allocate a new block whenever a block is overwritten.
	IsCopyOnWrite() bool
	Size() (int64, error)
	// DropCache hints that the file is unlikely to be read again, so that the operating system may evict its durable
	// pages from the page cache. The content does not change.
	DropCache()
}

// FS is a file system. Creating, renaming or removing a file is durable only after SyncDir on its directory.
type FS interface {
	// Create creates an empty file. The error matches fs.ErrExist if the file exists.
	Create(name string) (File, error)
	// Open opens a file for reading and writing. The error matches fs.ErrNotExist if the file does not exist.
	Open(name string) (File, error)
	Remove(name string) error
	// RemoveAll removes a file, or a directory and its contents. It succeeds if name does not exist.
	RemoveAll(name string) error
	Rename(from, to string) error
	MkdirAll(name string) error
	// List returns the sorted names in a directory. The error matches fs.ErrNotExist if the directory does not exist.
	List(dir string) ([]string, error)
	SyncDir(dir string) error
	// Free returns the bytes available to this user, and the total size, of the file system that holds dir.
	Free(dir string) (free, size int64, err error)
	// Lock takes an exclusive lock, which is held until it is closed or the process ends. The error matches ErrLocked
	// if another process holds it.
	Lock(name string) (io.Closer, error)
}

// ReadFile reads a whole file. It returns an error if the file is larger than limit bytes.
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

// WriteFile replaces a file atomically and durably. It writes and syncs a temporary file, renames it, and syncs the
// directory. After an error, the file has either its old or its new content.
func WriteFile(fsys FS, dir, name string, data []byte) error {
	return writeFile(fsys, dir, name, data, false)
}

// ReplaceFile is like WriteFile, but does not recreate a file that another process has deleted. If the file is missing,
// ReplaceFile leaves nothing behind, and the error matches fs.ErrNotExist. The check happens after the slow sync,
// immediately before the rename.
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
