package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"raftsman.dev/node/disk/vfs"
)

// ErrNoSpace: the disk has no space for another segment. Nothing was written, and the log stays usable: the same call
// can be repeated once there is space.
var ErrNoSpace = errors.New("no space for another segment")

// spareName is the file of the preallocated next segment. It is renamed when the segment is used. Open ignores a file
// that an earlier process has left, and Reserve replaces it.
const spareName = "spare"

// Reserve preallocates the next segment. A full disk is therefore detected here, while the current segment still has
// room for writes. Before that it frees some disk space, as Release does. Call it from the writing goroutine, after a
// write. The log stays usable after ErrNoSpace.
func (l *Log) Reserve() error {
	if _, err := l.Release(); err != nil || l.spare != nil {
		return err
	}
	name := filepath.Join(l.dir, spareName)
	if err := l.fs.RemoveAll(name); err != nil {
		return l.fail(err)
	}

	var err error
	l.spare, err = l.createWhole(name, l.opts.SegmentBytes)
	return l.fail(err)
}

// RemoveSpare removes the preallocated segment of a log that is not open, which frees its disk space.
func RemoveSpare(fsys vfs.FS, dir string) error { return fsys.RemoveAll(filepath.Join(dir, spareName)) }

// createWhole is createFile for a whole segment, which leaves Options.LeaveBytes.
func (l *Log) createWhole(name string, size int64) (vfs.File, error) {
	if !l.leavesEnough(size) {
		if err := l.releaseAll(); err != nil {
			return nil, err
		}
		if !l.leavesEnough(size) {
			return nil, fmt.Errorf("%w: the last %d bytes are reserved for the store", ErrNoSpace, l.opts.LeaveBytes)
		}
	}
	return l.createFile(name, size)
}

// leavesEnough reports whether a new file of that size leaves Options.LeaveBytes, or the free space is unknown.
func (l *Log) leavesEnough(size int64) bool {
	if l.opts.LeaveBytes == 0 {
		return true
	}
	free, _, err := l.fs.Free(l.dir)
	return err != nil || free-size >= l.opts.LeaveBytes
}

// createFile creates a file of zeros with its space reserved. If the disk is full, it removes the file again. If that
// fails too, the error does not match ErrNoSpace, because a retry would fail on the existing file.
func (d *directory) createFile(name string, size int64) (vfs.File, error) {
	file, err := d.fs.Create(name)
	if err != nil {
		return nil, noSpace(err)
	}

	err = file.Preallocate(size)
	if err != nil && len(d.unreleased) > 0 {
		err = errors.Join(d.releaseAll(), file.Preallocate(size))
	}
	if err == nil {
		return file, nil
	}
	if left := errors.Join(file.Close(), d.fs.Remove(name)); left != nil {
		return nil, errors.Join(left, err)
	}

	return nil, noSpace(err)
}

func noSpace(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// createSegmentFile creates the file of a segment. It uses the spare one if that is large enough.
func (l *Log) createSegmentFile(name string, size int64) (vfs.File, error) {
	if l.spare == nil || size > l.opts.SegmentBytes {
		return l.createWhole(name, size)
	}
	if err := l.fs.Rename(filepath.Join(l.dir, spareName), name); err != nil {
		return nil, err
	}
	file := l.spare
	l.spare = nil
	return file, nil
}
