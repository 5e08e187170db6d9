package lsm

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"raftsman.dev/node/store/engine"
)

// A member that starts on another node has an empty page cache, and its first clients typically list their keys. Large
// values are stored in revision order, so a list needs one random read per key: 30 s for 15,000 values of 10 KB at 500
// IOPS. Reading the same files sequentially into the page cache takes only 3 s.

// warmReadBytes is the size of one sequential read. Only one read runs at a time, because syncs of the Raft log have to
// wait behind it.
const warmReadBytes = 512 << 10

// Warm reads the most useful files into the page cache, up to the given number of bytes. It stops when ctx is done.
func (d db) Warm(ctx context.Context, bytes int64) {
	buffer := make([]byte, warmReadBytes)
	for _, f := range d.filesByUse() {
		bytes -= f.bytes
		if bytes < 0 || ctx.Err() != nil {
			return
		}
		d.warmFile(ctx, f.path, buffer)
	}
}

// sizedFile is a table or a value file.
type sizedFile struct {
	path  string
	bytes int64
}

// filesByUse returns all files, the most useful first. The key tables come first, because every request needs them.
// The value files and the other tables follow newest first, because the newest rows are the least likely to be
// obsolete.
func (d db) filesByUse() []sizedFile {
	levels, _ := d.SSTables() // without options it reads no file
	tables := slices.Concat(levels...)
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int {
		return slices.Compare(b.Smallest.UserKey, a.Smallest.UserKey)
	})

	var keys, values, others []sizedFile
	for _, t := range tables {
		table := sizedFile{d.tablePath(uint64(t.BackingSSTNum)), int64(t.Size)}
		if bytes.HasPrefix(t.Smallest.UserKey, []byte{engine.VersionedKind}) { // see splitByKind
			keys = append(keys, table)
		} else {
			others = append(others, table)
		}
	}
	for _, f := range slices.Backward(d.values.set.Load().files()) {
		values = append(values, sizedFile{f.Path, f.Extent().Bytes})
	}
	return slices.Concat(keys, values, others)
}

// warmFile reads one file. It ignores errors, because the file may have been replaced, and regular reads will report
// any corruption.
func (d db) warmFile(ctx context.Context, path string, buffer []byte) {
	file, err := d.e.opts.FS.Open(path)
	if err != nil {
		return
	}
	defer file.Close()

	for err == nil && ctx.Err() == nil {
		_, err = file.Read(buffer)
	}
}
