package wal

import "errors"

// releaseBytes is the disk space that one call of Release frees. Space is freed in small steps because, on a file
// system mounted with the discard option, freeing 64 MiB keeps the disk busy for 15 to 25 ms. All syncs on that disk
// have to wait for it, including those of other processes.
const releaseBytes = 1 << 20

// Release frees part of the disk space of the segments that Compact has removed. more reports whether any is left. Call
// it from the writing goroutine, after a write and when idle. Close frees the rest, and so does creating a segment on a
// full disk. As with Append, an error stops the log.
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

// releaseAll frees the space of all removed segments at once.
func (d *directory) releaseAll() error {
	var errs []error
	for _, f := range d.unreleased {
		errs = append(errs, f.Close())
	}
	d.unreleased = nil
	return errors.Join(errs...)
}
