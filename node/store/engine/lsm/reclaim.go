package lsm

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble's defaults for the size of a level 0 table, and for the number of such tables that fit in the base level. The
// sizes of all other levels and of compactions are derived from these.
//
// Only small volumes get smaller tables. With 256 KiB on the base level, a bulk load takes 18% less CPU time, but
// concurrent puts of 1 KiB take a third more.
const (
	defaultTableBytes  = 2 << 20
	tablesPerBaseLevel = 32
)

// level0Share limits the flushes that level 0 waits for on a small volume to ReserveBytes/level0Share. The rest of the
// reserve is for the tables that they are merged with.
const level0Share = 8

// limitTables makes tables and levels smaller on a small volume. A compaction frees its input only when it finishes, so
// its output must fit into the disk reserve (ReserveBytes).
func (p DiskFullPolicy) limitTables(o *pebble.Options) {
	// If a full level 0 of default tables would not fit in the reserve, compact level 0 earlier: at fewer tables, and
	// after fewer overlapping flushes.
	if p.ReserveBytes > 0 && p.ReserveBytes < level0Tables*defaultTableBytes {
		o.L0CompactionFileThreshold = tablesPerBaseLevel
		o.L0CompactionThreshold = level0Threshold(p.ReserveBytes/level0Share, o.MemTableSize)
	}

	// Shrink the tables so that the base level, into which level 0 is compacted, fits in the reserve.
	table := int64(p.ReserveBytes / tablesPerBaseLevel)
	if table == 0 || table >= defaultTableBytes {
		return
	}

	o.TargetFileSizes[0] = max(table, 64<<10)
	o.LBaseMaxBytes = tablesPerBaseLevel * o.TargetFileSizes[0]
}

// Unmerged returns the size of level 0 plus the size of the level that it is compacted into, unless that is the lowest
// level. The tables of level 0 overlap each other, so one compaction may include all of them. Compactions of other
// levels include only a few tables.
func (d db) Unmerged() int64 {
	levels := d.Metrics().Levels
	// The base level is the first level after level 0 that has tables.
	for _, base := range levels[1 : len(levels)-1] {
		if base.TablesSize > 0 {
			return levels[0].TablesSize + base.TablesSize
		}
	}
	return levels[0].TablesSize
}

// Reclaim rewrites the value files that have deleted records, and then the tables. It continues after an error, because
// the next step may free the space that was missing, and returns the first error.
func (d db) Reclaim(ctx context.Context) error {
	return cmp.Or(d.values.reclaim(ctx), d.compactAll(ctx))
}

// compactAll compacts all rows into the lowest level, one table's key range at a time.
func (d db) compactAll(ctx context.Context) error {
	d.closed.release() // snapshots that are closed but not released yet would keep old rows alive
	levels, err := d.SSTables()
	if err != nil {
		return err
	}

	// Split the key space at the first key of every table.
	edges := [][]byte{{}, {0xff}} // no kind of row begins with 0xff
	for _, table := range slices.Concat(levels...) {
		edges = append(edges, table.Smallest.UserKey)
	}
	slices.SortFunc(edges, bytes.Compare)
	edges = slices.CompactFunc(edges, bytes.Equal)

	// Pebble 2.1 panics if a manual compaction is canceled after Pebble has passed it to its scheduler.
	uncanceled := context.WithoutCancel(ctx)

	var first error
	for i := 1; i < len(edges) && ctx.Err() == nil; i++ {
		first = cmp.Or(first, d.Compact(uncanceled, edges[i-1], edges[i], false))
	}
	return cmp.Or(markCorruption(first), ctx.Err())
}
