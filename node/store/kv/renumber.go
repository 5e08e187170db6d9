package kv

import (
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/store/engine"
)

// Raise separates a new cluster from clients that may have seen writes which it lacks. The revision is raised, the
// store is compacted there, and all leases get new IDs. The zero value changes nothing.
//
// A lease must not keep its ID, because its holder would go on renewing it without noticing that its keys have changed:
//
//	restore point   lease 7 holds lock x
//	later           the client releases x, and acquires y
//	restore         x is locked for as long as lease 7 is renewed, and a second client can acquire y
//
// With a new ID, the next renewal fails, and x expires. Revoking the lease instead would free x at once, which is
// unsafe in the usual case that its holder is still using it.
type Raise struct {
	// To is the new revision. A Raise has no effect unless it is above the store's revision.
	To Revision
	// NewLeaseID returns a random positive ID. It cannot be derived from the state, which lacks the IDs that were
	// granted later, and those that an earlier restore of the same state has used.
	NewLeaseID func() int64
}

// The leases and their keys need not fit into one batch, so the IDs change in three steps:
//
//  1. A row "m r" records the new ID of each lease.
//  2. The keys are attached to the new IDs.
//  3. Each lease gets its new ID, and its row "m r" is deleted in the same batch.
//
// After a crash, steps 2 and 3 are repeated for the recorded IDs. Otherwise some keys would have no lease, and would
// never expire.

// leaseMove is a change of a row "m r". The new ID 0 deletes the row.
type leaseMove struct {
	from int64
	to   int64
}

// renumberLeases gives all committed leases new IDs, in the same order. The caller must commit the last batch.
func (l *Loader) renumberLeases(newID func() int64) error {
	leases := l.b.s.leases
	drawn := make(map[int64]bool, len(leases))
	for len(drawn) < len(leases) {
		id := newID()
		if _, used := leases[id]; !used {
			drawn[id] = true
		}
	}

	sorted := sortedKeys(nil, drawn)
	newIDs := make(map[int64]int64, len(leases))
	for i, id := range sortedKeys(nil, leases) {
		newIDs[id] = sorted[i]
		if err := l.recordMove(leaseMove{from: id, to: sorted[i]}); err != nil {
			return err
		}
	}
	return l.moveLeases(newIDs)
}

// finishLeaseMoves completes and commits the changes of IDs that a crash has interrupted.
func (l *Loader) finishLeaseMoves() error {
	newIDs := map[int64]int64{}
	first := rowLeaseMove(0)
	decode := func(key, value []byte) error {
		if len(key) != len(first) || len(value) != 8 {
			return fmt.Errorf("lease move row %x: %w", key, ErrCorrupt)
		}
		from := binary.BigEndian.Uint64(key[len(key)-8:])
		newIDs[int64(from)] = int64(binary.LittleEndian.Uint64(value))
		return nil
	}

	err := engine.EachRow(l.b.s.gen.db.NewIter, "the lease moves", first, append(rowLeaseMove(-1), 0), decode)
	if err != nil || len(newIDs) == 0 {
		return err
	}

	if err := l.moveLeases(newIDs); err != nil {
		return err
	}
	return l.commitBatch()
}

// moveLeases is steps 2 and 3. A lease keeps its TTL, its checkpoint and its owner.
func (l *Loader) moveLeases(newIDs map[int64]int64) error {
	if len(newIDs) == 0 {
		return nil
	}
	if err := l.reattachKeys(newIDs); err != nil {
		return err
	}

	for _, id := range sortedKeys(nil, newIDs) {
		lease, _ := l.b.lease(id)
		l.b.setLease(lease, true)
		lease.ID = newIDs[id]
		l.b.setLease(lease, false)

		if err := l.recordMove(leaseMove{from: id}); err != nil {
			return err
		}
	}
	return nil
}

func (l *Loader) reattachKeys(newIDs map[int64]int64) (err error) {
	var next []byte
	for {
		next, err = l.b.keys.Reattach(newIDs, next, loadBatchBytes)
		if err != nil || next == nil {
			return err
		}
		if err := l.commitBatch(); err != nil {
			return err
		}
	}
}

// recordMove adds a change to the batch, and commits the batch if it is full.
func (l *Loader) recordMove(move leaseMove) error {
	l.b.leaseMoves = append(l.b.leaseMoves, move)
	if len(l.b.leaseMoves) < maxReusedLeases {
		return nil
	}
	return l.commitBatch()
}

// fillLeaseMoves converts the batch's moves to rows.
func (b *batch) fillLeaseMoves(rows *engine.Writer) {
	for _, move := range b.leaseMoves {
		rows.SetOrDelete(rowLeaseMove(move.from), binary.LittleEndian.AppendUint64(nil, uint64(move.to)), move.to != 0)
	}
}
