package lsm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
)

// listener returns a Pebble event listener that reports corruption to onCorruption, and other background errors to the
// logger. By default, Pebble would exit the process at the first corrupt block.
//
// Pebble immediately retries some failed background work, namely level 0 compactions and the loading of table
// statistics. Corruption would therefore keep a CPU busy. The listener slows this loop down:
//
//  1. Background work reads a corrupt block, and Pebble calls DataCorruption.
//  2. The work fails, and Pebble calls BackgroundError. Pebble holds its lock during that call, so BackgroundError must
//     not pause. It only sets retrying.
//  3. The retry reads the block again. This time DataCorruption finds retrying set, and pauses.
//
// The pause borrows DiskFull.Wait, the function that delays retries on a full disk.
func (e *Engine) listener(onCorruption func(error)) *pebble.EventListener {
	var retrying atomic.Bool
	return &pebble.EventListener{
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			err := damagedFile(info.Path, info.Details)
			onCorruption(err)
			if retrying.Swap(false) && e.opts.DiskFull.Wait != nil {
				_ = e.opts.DiskFull.Wait(err) // the read fails in any case
			}
		},
		BackgroundError: func(err error) {
			if !pebble.IsCorruptionError(err) {
				e.opts.Logger.Errorf("background error: %s", err)
				return
			}
			retrying.Store(true)
			onCorruption(markCorruption(err))
		},
	}
}

func damagedFile(path string, cause error) error {
	return fmt.Errorf("%s: %w: %w", path, cause, engine.ErrCorrupt)
}

// CheckFile verifies one table or value file: the file with the highest number that is less than before. It returns
// that number, or 0 if there is no such file, so a caller can check all files by passing each result to the next call.
// pace is called before each read, and can stop the check by returning an error.
//
// It reads from the disk, not from a cache. For a table, it reads all blocks (data, index, filter and properties).
func (d db) CheckFile(before uint64, pace func(bytes int) error) (number uint64, err error) {
	target, err := d.fileBefore(before)
	if err != nil || target.number == 0 {
		return 0, err
	}

	file := &pacedFile{pace: pace}
	file.File, err = d.e.opts.FS.Open(target.path)
	if err == nil {
		dropFromPageCache(file.File)
		err = target.checkAndClose(file)
	}

	// An error from pace, a lack of space or file descriptors, and a missing permission do not indicate damage.
	switch {
	case err == nil || file.stopped != nil:
		return target.number, file.stopped
	case isShortage(err) || errors.Is(err, fs.ErrPermission):
		return target.number, err
	}

	// Any other error is damage, unless the file has been replaced meanwhile. The highest live file up to its number is
	// the file itself, if it still exists.
	newest, listErr := d.fileBefore(target.number + 1)
	switch {
	case listErr != nil || newest.number != target.number:
		return target.number, listErr
	case errors.Is(err, engine.ErrCorrupt):
		return target.number, err
	}
	return target.number, damagedFile(target.path, err)
}

// checkedFile is a file that CheckFile verifies.
type checkedFile struct {
	number        uint64
	path          string
	checkAndClose func(vfs.File) error
}

// valueFileNumbers is added to the number of a value file in CheckFile, to tell it from the number of a table.
const valueFileNumbers = 1 << 62

// fileBefore returns the live file with the highest number that is less than before. Its number is 0 if there is none.
func (d db) fileBefore(before uint64) (found checkedFile, err error) {
	for _, f := range d.values.set.Load().files() {
		if n := valueFileNumbers + f.Number; found.number < n && n < before {
			found = checkedFile{n, f.Path, f.checkAndClose}
		}
	}
	if found.number > 0 {
		return found, nil
	}

	number, err := d.tableBefore(before)
	check := func(file vfs.File) error { return d.e.readTable(file, (*sstable.Reader).ValidateBlockChecksums) }
	return checkedFile{number, d.tablePath(number), check}, err
}

// checkAndClose verifies all records of f, which it reads from in.
func (f *file) checkAndClose(in vfs.File) error {
	err := valuefile.Scan(f.File, in, func(row valuefile.Row) error {
		_, err := row.Value()
		return err
	})
	return errors.Join(err, in.Close())
}

// tableBefore returns the highest number of a live table that is less than before, or 0 if there is none.
func (d db) tableBefore(before uint64) (number uint64, err error) {
	levels, err := d.SSTables()
	for _, table := range slices.Concat(levels...) {
		if n := uint64(table.BackingSSTNum); n < before {
			number = max(number, n)
		}
	}
	return number, err
}

// readTable calls f with an uncached reader for the table in file, and then closes the file.
func (e *Engine) readTable(file vfs.File, f func(*sstable.Reader) error) error {
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return errors.Join(err, file.Close())
	}

	options := e.options(nil)
	options.EnsureDefaults()
	table, err := sstable.NewReader(context.Background(), readable, options.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	return errors.Join(f(table), table.Close())
}

// pacedFile calls pace before every read.
type pacedFile struct {
	vfs.File
	pace    func(bytes int) error
	stopped error // the error from pace, if any
}

func (f *pacedFile) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.pace(len(b)); err != nil {
		f.stopped = err
		return 0, err
	}
	return f.File.ReadAt(b, offset)
}
