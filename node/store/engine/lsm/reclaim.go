package lsm

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble's default size of a table in level 0, in bytes, and how many of them its base level holds. The sizes of all
// other levels, and of compactions, follow from these.
const (
	defaultTableBytes  = 2 << 20
	tablesPerBaseLevel = 32
)

// limitTables makes tables and levels smaller on a small volume. A compaction frees its input only when it ends, so
// its output must fit into the reserve.
func (p DiskFullPolicy) limitTables(o *pebble.Options) {
	if p.ReserveBytes > 0 && p.ReserveBytes < level0Tables*defaultTableBytes {
		o.L0CompactionFileThreshold = tablesPerBaseLevel
		o.L0CompactionThreshold = thresholdPerFlush * minLevel0Flushes
	}

	table := int64(p.ReserveBytes / tablesPerBaseLevel)
	if table == 0 || table >= defaultTableBytes {
		return
	}

	o.TargetFileSizes[0] = max(table, 64<<10)
	o.LBaseMaxBytes = tablesPerBaseLevel * o.TargetFileSizes[0]
}

// Unmerged returns the size of level 0 and of the level into which it is compacted, unless that is the lowest one. The
// tables of level 0 overlap each other, so one compaction may take all of them. Compactions of other levels take only a
// few.
func (d db) Unmerged() int64 {
	levels := d.Metrics().Levels
	for _, base := range levels[1 : len(levels)-1] {
		if base.TablesSize > 0 {
			return levels[0].TablesSize + base.TablesSize
		}
	}
	return levels[0].TablesSize
}

// Reclaim compacts all rows into the lowest level, one table's range of keys at a time. It continues after an error,
// because the next range may free the space that was missing, and returns the first one.
func (d db) Reclaim(ctx context.Context) error {
	d.closed.release()
	levels, err := d.SSTables()
	if err != nil {
		return err
	}

	edges := [][]byte{{}, {0xff}} // no kind of row begins with 0xff
	for _, table := range slices.Concat(levels...) {
		edges = append(edges, table.Smallest.UserKey)
	}
	slices.SortFunc(edges, bytes.Compare)
	edges = slices.CompactFunc(edges, bytes.Equal)

	// Pebble 2.1 panics if a manual compaction is canceled after it has offered it to the scheduler.
	uncanceled := context.WithoutCancel(ctx)

	var first error
	for i := 1; i < len(edges) && ctx.Err() == nil; i++ {
		first = cmp.Or(first, d.Compact(uncanceled, edges[i-1], edges[i], false))
	}
	return cmp.Or(markCorruption(first), ctx.Err())
}
