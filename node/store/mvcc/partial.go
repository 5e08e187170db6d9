package mvcc

import (
	"fmt"

	"raftsman.dev/node/store/engine"
)

// One command may delete more keys than fit into memory. Its batch then writes the deletions to the database in several
// "partial batches" before it commits. Until the commit, readers keep using the previous snapshot.
//
// Each write is stored twice: as a version row under its key, such as a@2 for key a at revision 2, and as an event in a
// history block, which holds consecutive events. In this example, revision 7 deletes three keys, and there is memory
// for two deletions:
//
//	step             rows in the database             stored revision  readers see
//	before           a@2 b@3 c@4                      6                a b c
//	partial batch    + deletions a@7 b@7, their block 6                a b c
//	commit           + deletion c@7, its block        7                nothing
//
// A crash may leave the middle state on disk. No flag is needed to detect this, because the history block has a later
// revision than the stored revision. Open removes that block and the rows of its events, and the command is then
// replayed from the log.
//
// Invariants:
//   - No snapshot contains an event or a version after its revision.
//   - A partial batch writes each version together with its event. Otherwise Open could not find the version.
//   - A partial batch has only later revisions than the stored one, so a batch with ContinueRevision writes none.
//   - Only the final commit writes region rows (the key counts), so Open need not undo any.

// These constants estimate the memory for deleting one key, which is used by its event, its rows and the batch. They
// were measured with keys of 40 to 1000 bytes.
const (
	removalOverhead = 1 << 10 // bytes
	removalFactor   = 8       // times the key's length
)

// RemovalBytes returns the approximate memory that deleting key takes until its rows are written.
func RemovalBytes(key []byte) int { return removalOverhead + removalFactor*len(key) }

// BeforeDeletion must be called before each deletion in an operation that can delete any number of keys. It writes a
// partial batch once these deletions have used up Options.PartialBatchBytes.
func (b *Batch) BeforeDeletion(key []byte) error {
	if b.deletionBytes >= b.s.opts.PartialBatchBytes {
		if err := b.WritePartial(); err != nil {
			return err
		}
	}
	b.deletionBytes += RemovalBytes(key)
	return nil
}

// WritePartial moves the keys and events of the batch to the database, where only the batch itself sees them.
func (b *Batch) WritePartial() error {
	if err := b.AwaitDiskSpace(); err != nil {
		return err
	}

	b.s.partial = true
	// After a crash these rows are undone and written again, which engine.Batch.Append does not allow.
	const appendValues = false
	if err := b.writeRows(appendValues, func(*engine.Writer) {}); err != nil {
		return fmt.Errorf("write a part of revision %d to the store: %w", b.state.Revision, err)
	}
	b.dropWrites()
	return nil
}

// HasPartialBatches reports whether the database has writes of a batch that is not committed.
func (s *Store) HasPartialBatches() bool { return s.partial }

// undoPartialBatches removes all writes after the committed revision. Each history block is undone atomically, so the
// work can be interrupted and repeated.
func undoPartialBatches(db engine.DB, committed Revision) error {
	from := eventPosition{revision: committed + 1}
	for {
		lastEvent, block, err := readBlock(db, from)
		if err != nil || block == nil {
			return err
		}
		if err := undoBlock(db, committed, lastEvent, block); err != nil {
			return fmt.Errorf("undo the unfinished revision %d: %w", lastEvent.revision, err)
		}

		from = lastEvent
		from.sub++ // the next event of the same revision
	}
}

// undoBlock removes a history block and the versions that its events wrote. last is the position of the block's last
// event. It reattaches the keys to the leases that they had at the committed revision.
func undoBlock(db engine.DB, committed Revision, last eventPosition, block []byte) error {
	finder, err := db.NewFinder()
	if err != nil {
		return err
	}
	defer finder.Close()

	rows := engine.Writer{Batch: db.NewBatch(2 * len(block))}
	defer rows.Close()

	var row []byte
	err = EachEventOf(block, func(e Event) error {
		key := e.KV.Key
		rows.Delete(VersionRow(row[:0], key, e.KV.ModRevision))
		if e.KV.separated() {
			rows.Delete(ValueRow(row[:0], e.KV.ModRevision, key))
		}
		if e.KV.Lease != 0 {
			rows.Delete(AttachedRow(row[:0], e.KV.Lease, key))
		}

		before, err := findVersion(finder, &row, key, committed)
		if before.Lease != 0 {
			rows.Set(AttachedRow(row[:0], before.Lease, key), nil)
		}
		return err
	})
	if err != nil {
		return err
	}

	rows.Delete(rowHistory(last))
	return rows.Commit()
}
