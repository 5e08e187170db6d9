package kv

import (
	"errors"
	"fmt"
	"sync/atomic"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/kv/rangecount"
)

// A batch that deletes many keys writes its rows in pieces before it commits. Readers use a snapshot from before the
// first piece until then. The pieces of a batch that never commits are undone when the store is opened.
// See the package doc.

// sharedSnapshot is a snapshot that is closed when its last user closes it.
type sharedSnapshot struct {
	engine.Snapshot
	users atomic.Int64
}

// acquire adds a user, unless the snapshot is closed.
func (s *sharedSnapshot) acquire() bool {
	for {
		n := s.users.Load()
		if n == 0 || s.users.CompareAndSwap(n, n+1) {
			return n > 0
		}
	}
}

// Close removes a user.
func (s *sharedSnapshot) Close() error {
	if s.users.Add(-1) > 0 {
		return nil
	}
	return s.Snapshot.Close()
}

// uncommitted exists while the database has pieces of a batch that is not committed.
type uncommitted struct {
	before *sharedSnapshot  // the committed state
	counts rangecount.Index // the known counts after the pieces
}

// makeRoom precedes a write whose size no request bounds. It writes a piece if these writes have filled the batch.
func (b *batch) makeRoom(key []byte) error {
	if b.pieceBytes >= b.s.opts.PieceBytes {
		if err := b.writePiece(); err != nil {
			return err
		}
	}
	b.pieceBytes += removalBytes(key)
	return nil
}

// writePiece moves the keys and events of the batch to the database, where only the batch itself sees them. Leases,
// users, deduplication windows and the applied row stay in the batch.
func (b *batch) writePiece() error {
	if err := b.awaitDiskSpace(); err != nil {
		return err
	}

	s := b.s
	if s.uncommitted == nil {
		before := &sharedSnapshot{Snapshot: s.gen.db.NewSnapshot()}
		before.users.Store(1)
		s.uncommitted = &uncommitted{before: before, counts: s.published.hold(before)}
	}

	stored := b.history.stored()
	rows := b.newRows(stored)
	defer rows.Close()

	b.fillWrites(&rows, stored)
	if err := rows.commit(); err != nil {
		return fmt.Errorf("write a part of revision %d to the store: %w", b.meta.revision, err)
	}

	if !s.uncommitted.counts.Empty() {
		s.uncommitted.counts = s.uncommitted.counts.Add(b.writes.countChanges())
	}
	s.cacheWrites(b)
	s.pieces.Add(1)

	b.dropWrites()
	return nil
}

// endPieces releases the state from before the pieces, which must not be published any more.
func (s *Store) endPieces() error {
	u := s.uncommitted
	if u == nil {
		return nil
	}
	s.uncommitted = nil
	return u.before.Close()
}

// errUnfinished is the error of all writes after a batch with pieces has failed.
var errUnfinished = errors.New("an earlier error has interrupted a large deletion: restart the member")

// checkWritable returns ErrClosed or errUnfinished unless a batch may begin.
func (s *Store) checkWritable() error {
	switch {
	case s.gen == nil:
		return ErrClosed
	case s.uncommitted != nil:
		return errUnfinished
	}
	return nil
}

// undoPieces returns the database to the state of its applied row. Only pieces have events after that row's revision.
// Each block of them is undone in one commit, so the work can be interrupted and repeated.
func undoPieces(db engine.DB, committed Revision) error {
	for from := (eventPosition{revision: committed + 1}); ; from.sub++ {
		var block []byte
		var err error
		if from, block, err = readBlock(db, from); err != nil || block == nil {
			return err
		}
		if err := undoBlock(db, committed, from, block); err != nil {
			return fmt.Errorf("undo the unfinished revision %d: %w", from.revision, err)
		}
	}
}

// undoBlock removes a block with the versions of its events, and attaches their keys to the leases that they had at the
// committed revision.
func undoBlock(db engine.DB, committed Revision, last eventPosition, block []byte) error {
	finder, err := db.NewFinder()
	if err != nil {
		return err
	}
	defer finder.Close()

	rows := rowWriter{Batch: db.NewBatch(2 * len(block))}
	defer rows.Close()

	var row []byte
	err = eachEventOf(block, func(e Event) error {
		key := e.KV.Key
		rows.delete(rowKey(row[:0], key, e.KV.ModRevision))
		if e.KV.separated() {
			rows.delete(rowValue(row[:0], e.KV.ModRevision, key))
		}
		if e.KV.Lease != 0 {
			rows.delete(rowAttached(row[:0], e.KV.Lease, key))
		}

		before, err := findVersion(finder, &row, key, committed)
		if before.Lease != 0 {
			rows.set(rowAttached(row[:0], before.Lease, key), nil)
		}
		return err
	})
	if err != nil {
		return err
	}

	rows.delete(rowHistory(last))
	return rows.commit()
}
