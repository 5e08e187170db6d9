package wal

import "errors"

// releaseBytes is the disk space freed by one call of Release. On a file system mounted with the option discard,
// freeing 64 MiB keeps the disk busy for 15 to 25 ms, and all syncs on this disk wait for it, also the syncs of other
// processes.
const releaseBytes = 1 << 20

// Release frees a part of the disk space of the segments that Compact has removed. more reports whether some is left.
// Call it from the writing goroutine, after a write and when idle. Close frees the rest, and so does a new segment that
// finds no space. An error stops the log, as for Append.
func (l *Log) Release() (more bool, err error) {
	if l.failed != nil || len(l.unreleased) == 0 {
		return false, l.failed
	}

	f := l.unreleased[0]
	size, err := f.Size()
	if err == nil && size > releaseBytes {
		if err = f.Truncate(size - releaseBytes); err == nil {
			return true, nil
		}
	}

	l.unreleased = l.unreleased[1:]
	if err = errors.Join(err, f.Close()); err != nil {
		return false, l.fail(err)
	}
	return len(l.unreleased) > 0, nil
}

// releaseAll frees all of it at once.
func (d *directory) releaseAll() error {
	var errs []error
	for _, f := range d.unreleased {
		errs = append(errs, f.Close())
	}
	d.unreleased = nil
	return errors.Join(errs...)
}
