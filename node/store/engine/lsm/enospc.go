package lsm

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// DiskFullPolicy makes a store wait while the disk is full or the process has no file descriptor left. Pebble itself
// retries a failed table forever without a pause, and ends the process if there is no space for its manifest.
type DiskFullPolicy struct {
	// Wait is called, on any goroutine, before an operation is retried that found no space or no descriptor, and before
	// the next table after one that failed for any reason. It also slows down work that fails at damage. The retry
	// starts when Wait returns. Until then reads continue, and so do batches while there is space in the memtables.
	//
	// Wait returns an error, which must match its argument, if the store should be closed: the table then fails with
	// it, and Pebble can be closed. Pebble keeps retrying until it is closed, so Wait must block for a moment even
	// then. nil: a full disk is an error like any other.
	Wait func(error) error
	// ReserveBytes is the free disk space, in bytes, that large flushes leave to compactions, which free space, and to
	// the Raft log. Compactions, and the small flushes that let the log shrink, leave an eighth of it to the manifest.
	ReserveBytes uint64
}

// compacting is Pebble's category for files that a compaction writes.
const compacting vfs.DiskWriteCategory = "pebble-compaction"

// manifestShare is ReserveBytes divided by the part of it that no table may use.
const manifestShare = 8

// isShortage reports whether an error means that the disk is full or that no file descriptor is left.
func isShortage(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || isNoDescriptor(err)
}

func isNoDescriptor(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// retryFS is a file system that waits when the disk is full. A table fails at most once per call of Wait. All other
// writes are retried until there is space, even if Wait returns an error: without space for its manifest Pebble would
// end the process.
type retryFS struct {
	vfs.FS
	policy   DiskFullPolicy
	work     *atomic.Uint64        // Options.Work
	tableErr atomic.Pointer[error] // error of the last table that failed
	added    atomic.Int64          // bytes of tables that add data, since their last check of the reserve
}

func newRetryFS(fs vfs.FS, p DiskFullPolicy, work *atomic.Uint64) vfs.FS {
	if p.Wait == nil {
		return fs
	}

	wait := p.Wait
	p.Wait = func(err error) error {
		work.Add(1)
		return wait(err)
	}
	return &retryFS{FS: fs, policy: p, work: work}
}

func isTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

func (f *retryFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if isTable(name) {
		if err := f.waitAfterFailedTable(); err != nil {
			return nil, err
		}
		file, err := f.createTable(name, category)
		return file, f.saveTableErr(err)
	}
	for {
		file, err := f.FS.Create(name, category)
		if !isShortage(err) {
			return f.wrap(file, name, false, err)
		}
		_ = f.policy.Wait(err) // retry even if the store should be closed: see retryFS
	}
}

// waitAfterFailedTable calls Wait if the previous table has failed, and returns the error of Wait.
func (f *retryFS) waitAfterFailedTable() error {
	failure := f.tableErr.Swap(nil)
	if failure == nil {
		return nil
	}

	err := f.policy.Wait(*failure)
	if err != nil {
		// The next table waits again. Saving err instead would wrap the failure once more with every retry.
		f.tableErr.Store(failure)
	}
	return err
}

func (f *retryFS) createTable(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.checkFree(name, f.policy.ReserveBytes/manifestShare); err != nil {
		return nil, err
	}

	file, err := f.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return &retryFile{
		File:     file,
		fs:       f,
		name:     name,
		isTable:  true,
		addsData: category != compacting,
	}, nil
}

func (f *retryFS) wrap(file vfs.File, name string, isTable bool, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &retryFile{File: file, fs: f, name: name, isTable: isTable}, nil
}

// saveTableErr saves the error of a failed table.
func (f *retryFS) saveTableErr(err error) error {
	if err != nil {
		f.tableErr.Store(&err)
	}
	return err
}

// Open opens a file for reading. If no descriptor is left it waits, until Wait returns an error.
func (f *retryFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	for {
		file, err := f.FS.Open(name, options...)
		if !isNoDescriptor(err) {
			return file, err
		}
		if err := f.policy.Wait(err); err != nil {
			return nil, err
		}
	}
}

// OpenDir opens a directory. Its sync is treated like a table's, because a flush includes it.
func (f *retryFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	return f.wrap(dir, name, true, err)
}

// checkFree returns ENOSPC if fewer bytes than that are free.
func (f *retryFS) checkFree(name string, bytes uint64) error {
	usage, err := f.FS.GetDiskUsage(f.PathDir(name))
	if err == nil && usage.AvailBytes < bytes {
		return syscall.ENOSPC
	}
	return nil // no reserve if the free space is unknown
}

// retryFile is a file that is written through a retryFS.
type retryFile struct {
	vfs.File
	fs       *retryFS
	name     string
	isTable  bool
	addsData bool // a table of a flush or of a received snapshot
	written  int  // bytes written since the last check of the reserve
}

// reserveCheckBytes is the number of bytes between two checks of the reserve, and so the size of a small flush.
const reserveCheckBytes = 256 << 10

func (f *retryFile) Write(b []byte) (int, error) {
	if f.isTable {
		return f.writeTable(b)
	}
	done := 0
	for {
		n, err := f.File.Write(b[done:])
		done += n
		if !isShortage(err) {
			return done, err
		}
		_ = f.fs.policy.Wait(err) // retry in any case, as in Create
	}
}

func (f *retryFile) writeTable(b []byte) (int, error) {
	f.fs.work.Add(1)
	if err := f.checkReserve(len(b)); err != nil {
		return 0, f.save(err)
	}
	n, err := f.File.Write(b)
	return n, f.save(err)
}

// checkReserve counts the bytes of the next write, and returns ENOSPC if the table may not grow. A flush has many
// tables, which are counted together.
func (f *retryFile) checkReserve(bytes int) error {
	reserve := f.fs.policy.ReserveBytes
	if f.addsData && f.fs.added.Add(int64(bytes)) >= reserveCheckBytes {
		f.fs.added.Store(0)
		return f.fs.checkFree(f.name, reserve)
	}

	f.written += bytes
	if f.written < reserveCheckBytes {
		return nil
	}
	f.written = 0
	return f.fs.checkFree(f.name, reserve/manifestShare)
}

// Sync records the error of a table that fails only now. A failed sync is never retried.
func (f *retryFile) Sync() error { return f.save(f.File.Sync()) }

// SyncData is like Sync.
func (f *retryFile) SyncData() error { return f.save(f.File.SyncData()) }

// SyncTo is like Sync.
func (f *retryFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	return full, f.save(err)
}

// Close is like Sync.
func (f *retryFile) Close() error { return f.save(f.File.Close()) }

// save saves the error if the file is a table.
func (f *retryFile) save(err error) error {
	if f.isTable {
		return f.fs.saveTableErr(err)
	}
	return err
}
