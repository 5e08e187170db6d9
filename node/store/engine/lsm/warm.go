package lsm

import (
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"raftsman.dev/node/store/engine"
)

// A member that starts on another node has an empty page cache, and its first clients typically list their keys. Large
// values are stored in revision order, so a list needs one random read per key: 30 s for 15,000 values of 10 KB at 500
// IOPS. Reading the same tables sequentially into the page cache takes only 3 s.

// warmReadBytes is the size of one sequential read. Only one read runs at a time, because syncs of the Raft log have to
// wait behind it.
const warmReadBytes = 512 << 10

// Warm reads the most useful tables into the page cache, up to the given number of bytes. It stops when ctx is done.
func (d db) Warm(ctx context.Context, bytes int64) {
	buffer := make([]byte, warmReadBytes)
	for _, number := range d.tablesToWarm(bytes) {
		if ctx.Err() == nil {
			d.warmTable(ctx, number, buffer)
		}
	}
}

// tablesToWarm returns the numbers of the most useful tables that fit in room bytes. The key tables come first, because
// every request needs them. The other tables follow newest first, because the newest rows are the least likely to be
// obsolete.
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

// warmTable reads one table. It ignores errors, because a compaction may have deleted the table, and regular reads will
// report any corruption.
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
