package lsm

import (
	"bufio"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableBufferBytes is the size of the write buffer for a table file.
const tableBufferBytes = 128 << 10

// bufferedFS writes tables in large chunks. Pebble's own buffer has a fixed size of 4 KiB, which costs one system call
// per block. Buffering is safe because Pebble writes a table sequentially, and reads it only after syncing and closing
// it.
type bufferedFS struct{ vfs.FS }

func (b bufferedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := b.FS.Create(name, category)
	if err != nil || !isTable(name) {
		return f, err
	}
	return bufferedFile{f, bufio.NewWriterSize(f, tableBufferBytes)}, nil
}

// bufferedFile flushes its buffer before every sync and before Close. After a failed write, all later calls fail too.
type bufferedFile struct {
	vfs.File
	buffer *bufio.Writer
}

func (f bufferedFile) Write(b []byte) (int, error) { return f.buffer.Write(b) }

func (f bufferedFile) Sync() error { return errors.Join(f.buffer.Flush(), f.File.Sync()) }

func (f bufferedFile) SyncData() error { return errors.Join(f.buffer.Flush(), f.File.SyncData()) }

func (f bufferedFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.buffer.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

func (f bufferedFile) Close() error { return errors.Join(f.buffer.Flush(), f.File.Close()) }
