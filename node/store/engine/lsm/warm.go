package lsm

import (
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"raftsman.dev/node/store/engine"
)

// A member that starts on another node has an empty page cache, and its first clients list their keys. Large values lie
// in the order of their revisions, so that takes one operation of the disk for each key: 30 s for 15,000 values of
// 10 KB, at 500 operations a second. Reading the same tables from start to end takes 3 s.

// warmReadBytes is the size of one such read. Only one runs at a time, because syncs of the log wait behind it.
const warmReadBytes = 512 << 10

// Warm reads the most useful tables that fit into the given bytes, until ctx ends.
func (d db) Warm(ctx context.Context, bytes int64) {
	buffer := make([]byte, warmReadBytes)
	for _, number := range d.tablesToWarm(bytes) {
		if ctx.Err() == nil {
			d.warmTable(ctx, number, buffer)
		}
	}
}

// tablesToWarm returns the numbers of the most useful tables that fit: the keys, which every request needs, and then
// the newest other rows, of which the fewest have been replaced.
func (d db) tablesToWarm(room int64) (numbers []uint64) {
	levels, _ := d.SSTables() // without options it reads no file
	tables := slices.Concat(levels...)

	rank := func(t pebble.SSTableInfo) int {
		if kindOf(t.TableInfo) == engine.VersionedKind {
			return 0
		}
		return 1
	}
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int {
		return cmp.Or(rank(a)-rank(b), slices.Compare(b.Smallest.UserKey, a.Smallest.UserKey))
	})

	for _, t := range tables {
		room -= int64(t.Size)
		if room < 0 {
			break
		}
		numbers = append(numbers, uint64(t.BackingSSTNum))
	}
	return numbers
}

// warmTable reads a table. It ignores errors: a compaction may have deleted it, and real reads report damage.
func (d db) warmTable(ctx context.Context, number uint64, buffer []byte) {
	file, err := d.e.opts.FS.Open(d.tablePath(number))
	if err != nil {
		return
	}
	defer file.Close()

	for err == nil && ctx.Err() == nil {
		_, err = file.Read(buffer)
	}
}
