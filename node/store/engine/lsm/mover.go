package lsm

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
)

// The store keeps large values in rows of their own, apart from their keys. The first byte of a row's key is its kind,
// and a flush writes separate tables (SSTables) for each kind. A "value table" is a table that holds only large values.

const (
	// minMovedBytes is the minimum size of the value tables of a flush for them to be moved. Smaller tables should be
	// merged instead, or an idle store would accumulate thousands of them.
	minMovedBytes = 512 << 10
	// maxMergedPerFreedByte is the number of bytes that a merge may read for each byte that its deletions free.
	maxMergedPerFreedByte = 4
	// moveTimeout is how long closing the database waits for a running move.
	moveTimeout = time.Second
	// maxFlushDelay is the maximum time that a flush waits for pending moves. The wait is limited because moves have
	// the lowest priority, and Pebble's own compactions may take minutes, or never finish on a full disk.
	maxFlushDelay = time.Second
	// maxQueuedMoves is the capacity of the queue of tables to move. Further tables are left to Pebble.
	maxQueuedMoves = 256
)

// mover moves newly flushed tables of large values from Pebble's level 0 to the next level. Such a move only adds a
// manifest record, and does not rewrite the table.
//
// Large values are written in ascending key order, so their tables overlap no others. Without the mover, Pebble would
// leave them in level 0 until it holds level0Tables tables, with one of two results:
//   - Pebble merges the tables, which writes each value again.
//   - The tables are too large to merge, and level 0 stays at its limit. Every flush then triggers a compaction, for
//     which Pebble prefers the tables of keys. Rewriting all keys that often takes a third of the CPU time.
//
// The mover must also keep up with the writes. Once level 0 is at its limit, the extra compactions leave no time for
// moves, because Pebble runs one compaction at a time. Pebble does not slow down the writes either, because it counts
// only overlapping tables. Thousands of tables would pile up, and make each move slower still. To prevent that, a flush
// waits while too many moves are pending. Writes notice this only if they fill all memtables in the meantime.
type mover struct {
	tables chan pebble.TableInfo
	// backlog is the number of queued tables above which a flush waits.
	backlog int
	// flushBegun is set from the start of a flush until it creates its first table.
	flushBegun atomic.Bool
	moved      chan struct{} // signals the end of a move
	stopping   chan struct{}
	done       chan struct{}
	cancel     context.CancelFunc // cancels a move whose compaction has not started
	// inspecting is a lock that a move holds while it inspects tables. It is a channel because its holder does I/O, and
	// the virtual time of testing/synctest does not advance while a goroutine waits for a mutex.
	inspecting chan struct{}
}

// newMover returns a mover for a level 0 that Pebble compacts when it has level0Limit tables.
func newMover(level0Limit int) *mover {
	return &mover{
		tables:     make(chan pebble.TableInfo, maxQueuedMoves),
		backlog:    level0Limit / 2, // the other half is for the next flush, and for the other kinds of rows
		moved:      make(chan struct{}, 1),
		stopping:   make(chan struct{}),
		done:       make(chan struct{}),
		inspecting: make(chan struct{}, 1),
	}
}

// flushed queues the value tables of a finished flush. It is Pebble's FlushEnd listener, so it must not block.
func (m *mover) flushed(flush pebble.FlushInfo) {
	var values []pebble.TableInfo
	var bytes uint64
	for _, table := range flush.Output {
		if kindOf(table) == engine.ValueKind {
			values = append(values, table)
			bytes += table.Size
		}
	}
	if bytes < minMovedBytes {
		return
	}

	for _, table := range values {
		select {
		case m.tables <- table:
		default: // the queue is full, so leave the table to Pebble
		}
	}
}

// kindOf returns the first byte that all keys in the table share; see splitByKind.
func kindOf(table pebble.TableInfo) byte {
	if key := table.Smallest.UserKey; len(key) > 0 {
		return key[0]
	}
	return 0
}

func (m *mover) start(db *pebble.DB) {
	var ctx context.Context
	ctx, m.cancel = context.WithCancel(context.Background())

	go func() {
		defer close(m.done)
		for !m.isStopping() {
			select {
			case table := <-m.tables:
				m.move(ctx, db, table)
				m.signalMoved()
			case <-m.stopping:
			}
		}
	}()
}

func (m *mover) signalMoved() {
	select {
	case m.moved <- struct{}{}:
	default:
	}
}

// delayFlush waits until the backlog of moves is small enough, for at most maxFlushDelay.
func (m *mover) delayFlush() {
	timeout := time.After(maxFlushDelay)
	for len(m.tables) > m.backlog {
		select {
		case <-m.moved:
		case <-timeout:
			return
		case <-m.stopping:
			return
		}
	}
}

// flushing is Pebble's category for files that a flush writes.
const flushing vfs.DiskWriteCategory = "pebble-memtable-flush"

// delayingFS delays the first table of each flush while too many moves are pending. The FlushBegin listener cannot wait
// itself, because Pebble calls it while holding a lock that the moves need.
type delayingFS struct {
	vfs.FS
	mover *mover
}

func (f delayingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == flushing && f.mover.flushBegun.Swap(false) {
		f.mover.delayFlush()
	}
	return f.FS.Create(name, category)
}

func (m *mover) isStopping() bool {
	select {
	case <-m.stopping:
		return true
	default:
		return false
	}
}

// move compacts table into the next level if isWorthMoving allows it.
func (m *mover) move(ctx context.Context, db *pebble.DB, table pebble.TableInfo) {
	// The range covers only the table's last row, because Compact continues through all levels that overlap the range.
	start := table.Largest.UserKey
	end := append(slices.Clip(start), 0)

	m.inspecting <- struct{}{}
	worthIt := !m.isStopping() && isWorthMoving(db, table, start, end)
	<-m.inspecting

	if worthIt && !m.isStopping() {
		compactUnlessClosed(ctx, db, start, end)
	}
}

// compactUnlessClosed compacts [start, end), and tolerates a closed database, for which Pebble panics. On a starved
// machine, moveTimeout can expire and the database be closed before this call has started.
func compactUnlessClosed(ctx context.Context, db *pebble.DB, start, end []byte) {
	defer func() {
		cause := recover()
		if err, _ := cause.(error); cause != nil && !errors.Is(err, pebble.ErrClosed) {
			panic(cause)
		}
	}()

	_ = db.Compact(ctx, start, end, false) // the listener gets the error, and Pebble compacts the table later
}

// isWorthMoving reports whether table is still in level 0 and should be compacted now.
//
// A table with only new values overlaps nothing below, so moving it is free. But a table may also contain deletions
// from garbage collection. It then overlaps older values, and has to be merged with them. Always merging is too
// expensive: if clients compact the history after every megabyte, each flush would rewrite the whole level. Never
// merging wastes space, because Pebble does not count what deletions would free while they are in level 0. The table is
// therefore compacted if the merge reads at most maxMergedPerFreedByte for each byte that it frees.
func isWorthMoving(db *pebble.DB, table pebble.TableInfo, start, end []byte) bool {
	levels, err := db.SSTables(pebble.WithKeyRangeFilter(start, end), pebble.WithProperties())
	if err != nil || len(levels[0]) == 0 {
		return false
	}

	var freed uint64
	for _, t := range levels[0] {
		freed += t.Properties.RawPointTombstoneValueSize
	}
	return bytesBelow(db, table.Smallest.UserKey, end) <= freed*maxMergedPerFreedByte
}

// bytesBelow returns the total size of the tables that the range [start, end) of level 0 would be merged with.
func bytesBelow(db *pebble.DB, start, end []byte) (bytes uint64) {
	sizes := db.Metrics().Levels
	// Level 0 is merged into the first level that has tables.
	base := 1 + slices.IndexFunc(sizes[1:], func(l pebble.LevelMetrics) bool { return l.TablesCount > 0 })
	if base == 0 {
		// IndexFunc has returned -1: all lower levels are empty.
		return 0
	}

	levels, _ := db.SSTables(pebble.WithKeyRangeFilter(start, end)) // without properties it reads no file
	for _, t := range levels[base] {
		bytes += t.Size
	}
	return bytes
}

// stopAndClose stops the mover and closes the database.
//
// A move waits behind Pebble's own compactions, which are retried forever on a full or corrupt disk. The move can be
// canceled only after the database is closed, because of the Pebble bug described in db.Reclaim.
func (m *mover) stopAndClose(db *pebble.DB) error {
	close(m.stopping)

	// Pebble panics if it is closed while a table is being read, so this wait has no timeout.
	m.inspecting <- struct{}{}
	<-m.inspecting

	select {
	case <-m.done:
	case <-time.After(moveTimeout):
	}

	err := db.Close()
	m.cancel()
	<-m.done
	return err
}
