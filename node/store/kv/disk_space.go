package kv

import (
	"context"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/mvcc"
)

// maxAnonymousRepairBytes is the maximum Command.DiskBytes for which Repairs is true while authentication is disabled.
const maxAnonymousRepairBytes = 4 << 10

// Repairs reports whether c may be needed to recover from a full disk, and may therefore use the last free space. A
// command that NeedsSpace never qualifies. Of the other commands, these qualify:
//
//   - A lease checkpoint that resets a lease to its full TTL (RemainingTTL 0), because a renewal waits for that.
//   - Any other kind of command from the leader or the operator.
//   - A command from root. While authentication is disabled, every client is root, so the command must also be small.
func (s *Store) Repairs(c *command.Command) bool {
	switch {
	case c.NeedsSpace():
		return false
	case c.Kind() == command.KindCheckpoint:
		return slices.ContainsFunc(c.Checkpoint.Leases, func(l Lease) bool { return l.RemainingTTL == 0 })
	case c.IsInternal():
		return true
	}

	state := s.Auth()
	if !state.Enabled() {
		size, _ := c.DiskBytes()
		return size <= maxAnonymousRepairBytes
	}

	rights, err := state.RightsOf(c.Caller)
	return err == nil && rights.Unrestricted()
}

// DeletionBytes estimates how many bytes c writes to the store by revoking leases, or by deleting ranges in either
// branch of a transaction. It also returns the number of deleted keys. It stops counting once size exceeds limit. The
// error is ErrClosed, ErrCorrupt, an I/O error, the error of ctx, or limit.ErrWork.
func (s *Store) DeletionBytes(ctx context.Context, c *command.Command, limit int64) (size int64, keys int, err error) {
	count := func(key []byte) error {
		size += command.DeletionBytes(key)
		if size > limit {
			return engine.ErrStop
		}
		keys++
		return ctx.Err()
	}

	v := s.View().Within(ctx, scanBudget(c))
	defer v.Close()

	if c.Kind() == command.KindRevoke {
		err = v.eachRevoked(c.Revoke, count)
	} else {
		err = v.eachInDeletedRanges(&c.Txn, count)
	}
	return size, keys, engine.WithoutStop(err)
}

// scanBudget limits the scan for DeletionBytes to the work that the transaction itself may do. The scan calls Step
// after each mvcc.StepWork units of work.
func scanBudget(c *command.Command) Budget {
	// In both cases, deleted ranges are exempt from the work limit. The zero Budget is unlimited.
	if c.Limits.Work == 0 || c.Limits.FreePass {
		return Budget{}
	}

	left := c.Limits.Work
	return Budget{Step: func() error {
		left -= mvcc.StepWork
		if left < 0 {
			return limit.ErrWork.At(c.Limits.Work)
		}
		return nil
	}}
}

// eachInDeletedRanges calls f for each key in the ranges that t may delete, until f returns an error. It skips the
// deletions of single keys, which Command.DiskBytes already counts.
func (v *View) eachInDeletedRanges(t *command.Txn, f func(key []byte) error) (err error) {
	var deleted mvcc.Coverage
	t.All(func(op *command.Op) bool {
		if op.Delete == nil {
			return true
		}

		lo, hi, one := command.Bounds(op.Delete.Key, op.Delete.End)
		if one {
			return true
		}
		// Add returns only the parts that no earlier range has covered, so no key is counted twice.
		for _, s := range deleted.Add(mvcc.Span{Lo: lo, Hi: hi}) {
			if err = v.At(mvcc.Latest).Scan(s.Lo, s.Hi, func(kv KeyValue) error { return f(kv.Key) }); err != nil {
				break
			}
		}
		return err == nil
	})
	return err
}

// eachRevoked calls f for each key of the leases that r revokes, until f returns an error.
func (v *View) eachRevoked(r *command.Revocation, f func(key []byte) error) error {
	keys := v.NewAttachedIter()
	defer keys.Close()

	for _, id := range r.Leases {
		if err := keys.Each(id, nil, f); err != nil {
			return err
		}
	}
	return nil
}

// UsedBytes returns the approximate size of the keys and their history, with large values compressed. It includes rows
// that are not flushed yet, and excludes rows that garbage collection (GC) has removed.
func (s *Store) UsedBytes() int64 { return s.published.Load().meta.UsedBytes }

// DataBytes is like UsedBytes, but counts each put once and counts no deletions, so that it is comparable with the size
// of etcd's database. It requires Options.MeasureData, and returns 0 once the store is closed.
func (s *Store) DataBytes() int64 {
	snapshot := s.published.Load().snapshot
	if snapshot == nil {
		return 0
	}
	return snapshot.DataBytes()
}

// DiskBytes estimates the disk space that another member needs to import the view. It takes the smaller of two
// overestimates: the row size, which ignores key prefix compression, and the file size, which includes removed rows. It
// returns 0 if the store was closed.
func (v *View) DiskBytes() int64 {
	if v.gen == nil {
		return 0
	}
	return min(v.State.UsedBytes, v.gen.db.Size())
}

// LiveBytes is like Size, but omits the files that compactions are writing or have replaced.
func (s *Store) LiveBytes() int64 {
	p, err := s.pin()
	if err != nil {
		return 0
	}
	defer p.gen.release()
	return p.gen.db.LiveBytes()
}

// Unflushed returns about how many bytes the next flushes write, or 0 once the store is closed.
func (s *Store) Unflushed() int64 {
	p, err := s.pin()
	if err != nil {
		return 0
	}
	defer p.gen.release()
	return p.gen.db.Unflushed()
}

// PurgeSteps returns how many times GC has removed rows since the store was opened.
func (s *Store) PurgeSteps() int64 { return s.purgeSteps.Load() }

// Unmerged returns about how much free space the engine's pending compactions need, or 0 once the store is closed.
func (s *Store) Unmerged() int64 {
	p, err := s.pin()
	if err != nil {
		return 0
	}
	defer p.gen.release()
	return p.gen.db.Unmerged()
}

// Reclaim frees the disk space of the history that GC has purged. It may rewrite the whole store. Errors: ErrClosed,
// ErrCorrupt, an error of the disk, or the context's.
func (s *Store) Reclaim(ctx context.Context) error {
	p, err := s.pin()
	if err != nil {
		return err
	}
	defer p.gen.release()
	return p.gen.db.Reclaim(ctx)
}
