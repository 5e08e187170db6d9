package kv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"raftsman.dev/node/store/kv/engine"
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
	b.storedRevision = b.history.last.revision
	b.lookup.hasTombstones = s.hasTombstones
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
func undoPieces(db engine.DB, m meta) error {
	u := undo{committed: newPastState(db, m.revision, nil), db: db, purged: m.purged}
	for from := (eventPosition{revision: m.revision + 1}); ; from.sub++ {
		var block []byte
		var err error
		if from, block, err = readBlock(db, from); err != nil || block == nil {
			return err
		}
		if err := u.block(from, block); err != nil {
			return fmt.Errorf("undo the unfinished revision %d: %w", from.revision, err)
		}
	}
}

// undo is the state of undoPieces.
type undo struct {
	db        engine.DB
	committed pastState
	purged    Revision
}

// block removes a block of events, and restores their keys.
func (u undo) block(last eventPosition, block []byte) error {
	rows := rowWriter{Batch: u.db.NewBatch(4 * len(block))}
	defer rows.Close()

	err := eachEventOf(block, func(e Event) error {
		if e.KV.separated {
			rows.delete(rowValue(nil, e.KV.ModRevision, e.KV.Key))
		}
		if e.PrevRevision > u.committed.at { // the key's first event restores it
			return nil
		}
		return u.restoreKey(&rows, &e)
	})
	if err != nil {
		return err
	}

	rows.delete(rowHistory(last))
	return rows.commit()
}

// restoreKey restores the rows of a key from before an event. A row b that a piece has written stays: it equals the
// key's newest version, and the key's next write would write it again.
func (u undo) restoreKey(rows *rowWriter, e *Event) error {
	key := e.KV.Key
	now, _, err := getStored(u.db, prefixKey, key)
	if err != nil {
		return err
	}
	before, existed, err := u.committed.findBareVersion(key, e.PrevRevision)
	if err != nil {
		return err
	}

	if now.Lease != 0 {
		rows.delete(rowAttached(nil, now.Lease, key))
	}
	if existed && before.Lease != 0 {
		rows.set(rowAttached(nil, before.Lease, key), nil)
	}

	hadTombstone := !existed && e.PrevRevision > max(u.purged, 0) // no read needs an older one
	rows.setOrDelete(rowKey(nil, key), appendStored(nil, &before), existed)
	rows.setOrDelete(rowTombstone(nil, key), binary.AppendUvarint(nil, uint64(e.PrevRevision)), hadTombstone)
	return nil
}

// readBlock returns a copy of the first block that ends at or after a position, and the position of its last event. The
// block is nil if there is none.
func readBlock(r engine.Reader, from eventPosition) (last eventPosition, block []byte, err error) {
	err = eachBlock(r, from, func(at eventPosition, found []byte) error {
		last, block = at, bytes.Clone(found)
		return errStop
	})
	return last, block, withoutStop(err)
}
