package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"raftsman.dev/node/disk/vfs"
)

// ErrNoSpace is returned if the disk has no space for another segment. Nothing was written, and the log stays usable,
// so the same call can be repeated once there is space.
var ErrNoSpace = errors.New("no space for another segment")

// spareName is the file name of the preallocated next segment. The file is renamed when the segment is put to use. Open
// ignores a spare file that an earlier process has left, and Reserve replaces it.
const spareName = "spare"

// Reserve preallocates the next segment (log file) as the "spare", so that a full disk is detected while the current
// segment still has room for writes. It does nothing if there already is a spare. Call it from the writing goroutine,
// after a write. The log stays usable after ErrNoSpace, but any other error stops it (see fail).
func (l *Log) Reserve() error {
	// The space of compacted segments is not freed at once. They stay open as "unreleased" files. Release frees a part
	// of them, and releaseAll frees them all.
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

// RemoveSpare removes the preallocated segment of a log that is not open, to free its disk space.
func RemoveSpare(fsys vfs.FS, dir string) error { return fsys.RemoveAll(filepath.Join(dir, spareName)) }

// createWhole is like createFile, but for a full-size segment, which must leave Options.LeaveBytes free.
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

// leavesEnough reports whether a new file of the given size would leave Options.LeaveBytes free. It returns true if the
// free space is unknown.
func (l *Log) leavesEnough(size int64) bool {
	if l.opts.LeaveBytes == 0 {
		return true
	}
	free, _, err := l.fs.Free(l.dir)
	return err != nil || free-size >= l.opts.LeaveBytes
}

// createFile creates a preallocated file of zeros. If the disk is full, it removes the file again. If the removal fails
// too, the error does not match ErrNoSpace, because a retry would fail on the existing file.
func (d *directory) createFile(name string, size int64) (vfs.File, error) {
	file, err := d.fs.Create(name)
	if err != nil {
		return nil, noSpace(err)
	}

	err = file.Preallocate(size)
	// If compacted segments still take up space, free it and try once more.
	if err != nil && len(d.unreleased) > 0 {
		err = errors.Join(d.releaseAll(), file.Preallocate(size))
	}
	if err == nil {
		return file, nil
	}
	if cleanupErr := errors.Join(file.Close(), d.fs.Remove(name)); cleanupErr != nil {
		return nil, errors.Join(cleanupErr, err)
	}

	return nil, noSpace(err)
}

func noSpace(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// createSegmentFile creates a segment's file. It uses the spare file if that is large enough.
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
