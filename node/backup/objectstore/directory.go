package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// directory is a Store in a file system. It first writes each object to a temporary file in the same directory, whose
// name ends with ".tmp" and some digits. After a crash that file remains, and List returns it.
type directory string

func (d directory) Location() string { return string(d) }

func (d directory) String() string { return string(d) }

func (directory) LockPeriod() time.Duration { return 0 }

func (d directory) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

func (d directory) Put(_ context.Context, name string, content io.Reader, _ int64) error {
	return d.explain(d.write(d.path(name), content, os.Rename))
}

func (d directory) PutIfAbsent(_ context.Context, name string, content []byte) error {
	return d.explain(d.write(d.path(name), bytes.NewReader(content), linkIfAbsent))
}

// linkIfAbsent publishes the file from under the name to, unless that name exists. On file systems without hard links,
// such as SMB, the check is not atomic.
func linkIfAbsent(from, to string) error {
	err := os.Link(from, to)
	if !lacksHardLinks(err) {
		return err
	}

	if _, err := os.Lstat(to); err == nil {
		return fmt.Errorf("%s: %w", to, fs.ErrExist)
	}
	return os.Rename(from, to)
}

// lacksHardLinks reports whether os.Link failed because the file system does not support hard links.
func lacksHardLinks(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EPERM)
}

// IsExclusive implements Store. It links to a new temporary name, because the kernel rejects a link to an existing
// name without asking the file system whether it supports links. It leaves no file.
func (d directory) IsExclusive(_ context.Context, name string) (bool, error) {
	var linkErr error
	err := d.write(d.path(name), bytes.NewReader(nil), func(from, _ string) error {
		link := from + "0"
		linkErr = os.Link(from, link)
		if lacksHardLinks(linkErr) {
			return nil
		}
		if linkErr != nil {
			return linkErr
		}
		_ = os.Remove(link) // if this fails, the link looks like any other abandoned temporary file
		return nil
	})
	return err == nil && linkErr == nil, d.explain(err)
}

// write writes content to a temporary file, syncs it, and then calls publish to give it its final name.
func (d directory) write(path string, content io.Reader, publish func(from, to string) error) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}

	// File names are limited to 255 bytes, and the temporary suffix takes up to 14.
	const maxStemBytes = 255 - 14
	stem := filepath.Base(path)
	file, err := os.CreateTemp(filepath.Dir(path), stem[:min(len(stem), maxStemBytes)]+".tmp")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())

	copyErr := copyAndSync(file, content)
	if err := errors.Join(copyErr, shareWithGroup(file), file.Sync(), file.Close()); err != nil {
		return err
	}

	if err := publish(file.Name(), path); err != nil {
		return err
	}
	return d.syncParents(path)
}

// shareWithGroup makes the file group-readable, because Pods in another namespace may run with a different user ID.
// The directories are not shared: the umask of members and Jobs makes them 0700, so another user can reach the file
// only after the kubelet has applied an fsGroup to the volume.
//
// It accepts a file system that rejects the change. For example, the mount options of an SMB share fix the owner and
// the mode of all files.
func shareWithGroup(file *os.File) error {
	err := file.Chmod(0o640)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// syncIntervalBytes is the number of bytes that are written between two syncs.
const syncIntervalBytes = 32 << 20

// copyAndSync copies content to file, and syncs each syncIntervalBytes in the background while it copies more.
// Otherwise, the disk would only start writing a large backup after all of it had been received. The caller must sync
// the final part.
func copyAndSync(file *os.File, content io.Reader) error {
	var syncing errgroup.Group
	for {
		_, copyErr := io.CopyN(file, content, syncIntervalBytes)
		syncErr := syncing.Wait()

		ended := copyErr == io.EOF //nolint:errorlint // an error that wraps io.EOF is a failure, as in io.Copy
		switch {
		case ended:
			return syncErr
		case copyErr != nil || syncErr != nil:
			return errors.Join(copyErr, syncErr)
		}
		syncing.Go(file.Sync)
	}
}

// syncParents syncs all directories above path, up to the location's parent, because any of them may have just been
// created or changed.
func (d directory) syncParents(path string) error {
	top := filepath.Dir(d.path(""))
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		if err := syncDir(dir); err != nil {
			return err
		}
		if dir == top {
			return nil
		}
	}
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) { // this process cannot have changed such a parent
		return nil
	}
	if err != nil {
		return err
	}

	err = dir.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) { // some shares cannot sync a directory
		err = nil
	}
	return errors.Join(err, dir.Close())
}

func (d directory) Get(_ context.Context, name string) (io.ReadCloser, error) {
	file, err := os.Open(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", d.path(name), ErrNotFound)
	}
	if err != nil {
		return nil, d.explainAccess(err)
	}
	return objectFile{ReadCloser: file, directory: d}, nil
}

// objectFile is an open object. It wraps read errors, because a bad sector is only detected when it is read.
type objectFile struct {
	io.ReadCloser
	directory directory
}

func (f objectFile) Read(p []byte) (int, error) {
	n, err := f.ReadCloser.Read(p)
	return n, f.directory.explainAccess(err)
}

func (d directory) GetOriginal(_ context.Context, name string) (io.ReadCloser, error) {
	return nil, fmt.Errorf("%s: a directory keeps no versions: %w", d.path(name), ErrNotFound)
}

func (d directory) FindDeleted(context.Context, func(string) bool) (string, error) {
	return "", fmt.Errorf("%s: a directory keeps no versions: %w", d, ErrNotFound)
}

func (d directory) List(ctx context.Context, dir string) ([]Object, error) {
	return collect(ctx, d, dir)
}

func (d directory) Each(ctx context.Context, dir string, visit func(Object)) error {
	return d.EachAfter(ctx, dir, "", visit)
}

func (d directory) EachAfter(_ context.Context, dir, after string, visit func(Object)) error {
	file, err := os.Open(d.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return d.explainAccess(err)
	}
	defer file.Close()

	const entriesPerRead = 1000
	for {
		entries, err := file.ReadDir(entriesPerRead)
		for _, entry := range entries {
			mayBlock := entry.Type()&(fs.ModeNamedPipe|fs.ModeDevice) != 0 // when it is opened
			if entry.Name() <= after || mayBlock {
				continue
			}

			info, err := entry.Info()
			if errors.Is(err, fs.ErrNotExist) { // it was just deleted
				continue
			}
			if err != nil {
				return d.explainAccess(err)
			}
			visit(Object{Name: info.Name(), IsDir: info.IsDir(), Bytes: info.Size(), Modified: info.ModTime()})
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return d.explainAccess(err)
		}
	}
}

func (d directory) Delete(_ context.Context, name string) error {
	err := os.Remove(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return d.explainAccess(err)
}

// fileErrors are the errors that affect only one file. Other errors, such as running out of file descriptors or a stale
// mount, affect the whole location or are transient.
var fileErrors = []syscall.Errno{
	syscall.EACCES, syscall.EPERM, syscall.EIO, syscall.EBADMSG, syscall.ELOOP, syscall.EISDIR,
}

// explainAccess is like explain, but wraps ErrInaccessible if the error affects only one file or directory.
func (d directory) explainAccess(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok && slices.Contains(fileErrors, errno) {
		return inaccessibleError{d.explain(err)}
	}
	return d.explain(err)
}

// explain adds advice to err.
func (d directory) explain(err error) error {
	switch {
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("%w: %w", err, ErrExists)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w; the volume of %s is full: expand it, or keep fewer backups", err, d)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w; give user ID %d access to %s", err, os.Geteuid(), d)
	case errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%w; check that the location %s is a directory", err, d)
	}
	return err
}
