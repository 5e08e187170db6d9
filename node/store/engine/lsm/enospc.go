package lsm

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// DiskFullPolicy makes the store wait while the disk is full or the process has run out of file descriptors. Without
// it, Pebble retries a failed table write forever without a pause, and exits the process if it cannot write its
// manifest.
type DiskFullPolicy struct {
	// Wait is called, on any goroutine, before retrying an operation that failed for lack of space or file descriptors.
	// It is also called before a table is created if the previous table failed for any reason, and to slow down
	// background work that hits corruption. The retry starts when Wait returns. Meanwhile reads continue, and so do
	// writes as long as the memtables have space.
	//
	// If the store is shutting down, Wait returns an error that wraps its argument. The table write then fails with
	// that error, so that Pebble can be closed. Pebble keeps retrying until it is closed, so Wait must block briefly
	// even then.
	//
	// If Wait is nil, a full disk is treated like any other error.
	Wait func(error) error
	// ReserveBytes is the free disk space that is kept for the Raft log and for work that frees space. Writing a table
	// or a value file fails with ENOSPC if less than this is free:
	//
	//	new values, large flushes and snapshot loads   ReserveBytes
	//	compactions, rewrites and small flushes        an eighth of ReserveBytes, which is kept for the manifest
	//
	// Compactions free space themselves, and small flushes allow the log to be truncated.
	ReserveBytes uint64
}

// compacting is Pebble's category for files that a compaction writes.
const compacting vfs.DiskWriteCategory = "pebble-compaction"

// manifestShare defines the part of the reserve that no table may use: ReserveBytes/manifestShare.
const manifestShare = 8

// isShortage reports whether an error means that the disk is full or that no file descriptor is left.
func isShortage(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || isNoDescriptor(err)
}

func isNoDescriptor(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// retryFS is a file system that applies a DiskFullPolicy. It treats two kinds of file differently.
//
// A table write is allowed to fail, because Pebble then retries the whole flush or compaction. retryFS remembers the
// error, and calls Wait before it creates the next table, which adds the missing pause.
//
// All other writes are retried here until there is space, even if Wait returns an error, because Pebble would exit the
// process if a manifest write failed.
type retryFS struct {
	vfs.FS
	policy   DiskFullPolicy
	work     *atomic.Uint64        // Options.Work: counts table writes and waits, as a sign of activity
	tableErr atomic.Pointer[error] // error of the last table that failed
	added    atomic.Int64          // bytes written by flushes and snapshot loads since the last reserve check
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
		_ = f.policy.Wait(err) // retry even during shutdown; see retryFS
	}
}

// waitAfterFailedTable calls Wait if the previous table has failed, and returns Wait's error.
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

// wrap turns the result of opening a file into a retryFile.
func (f *retryFS) wrap(file vfs.File, name string, isTable bool, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &retryFile{File: file, fs: f, name: name, isTable: isTable}, nil
}

// saveTableErr records err, if it is not nil, so that the next table waits before it is created. It returns err.
func (f *retryFS) saveTableErr(err error) error {
	if err != nil {
		f.tableErr.Store(&err)
	}
	return err
}

// Open opens a file for reading. If no file descriptor is available, it waits and retries until Wait returns an error.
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

// OpenDir opens a directory. A failed directory sync is treated like a failed table, because it is part of a flush.
func (f *retryFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	return f.wrap(dir, name, true, err)
}

func (f *retryFS) checkFree(name string, bytes uint64) error {
	return checkFree(f.FS, f.PathDir(name), bytes)
}

// checkFree returns ENOSPC if the free disk space in dir is less than bytes.
func checkFree(fs vfs.FS, dir string, bytes uint64) error {
	usage, err := fs.GetDiskUsage(dir)
	if err == nil && usage.AvailBytes < bytes {
		return syscall.ENOSPC
	}
	return nil // the reserve is not enforced if the free space is unknown
}

// retryFile is a file that is written through a retryFS.
type retryFile struct {
	vfs.File
	fs       *retryFS
	name     string
	isTable  bool
	addsData bool // the table is written by a flush or a snapshot load, not by a compaction
	written  int  // bytes written since the last check of the reserve
}

// reserveCheckBytes is the number of bytes written between two checks of the reserve. A flush that is smaller than this
// may pass unchecked.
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

// checkReserve accounts for a write of the given size, and returns ENOSPC if the table must not grow. Asking for the
// free space is a system call, so there are two counters, and each triggers a check every reserveCheckBytes:
//
//	counter     counts                                        the check requires
//	fs.added    all flushes and snapshot loads together       the whole reserve
//	written     this table, whoever writes it                 only the manifest's share
//
// The first counter is shared because one flush writes many small tables, none of which would reach the threshold
// alone.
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

// Sync syncs the file, and records an error as a failed table if the file is a table. A failed sync is never retried.
func (f *retryFile) Sync() error { return f.save(f.File.Sync()) }

// SyncData is like Sync.
func (f *retryFile) SyncData() error { return f.save(f.File.SyncData()) }

// SyncTo is like Sync.
func (f *retryFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	return full, f.save(err)
}

// Close closes the file, and records an error as Sync does.
func (f *retryFile) Close() error { return f.save(f.File.Close()) }

// save records err as a failed table if the file is a table. It returns err.
func (f *retryFile) save(err error) error {
	if f.isTable {
		return f.fs.saveTableErr(err)
	}
	return err
}
