package kv

import (
	"context"

	"raftsman.dev/node/store/limit"
)

// Estimates of the disk space that commands need.
const (
	// operationBytes is the size of a command, a compare or an operation in the log, without keys and values.
	operationBytes = 64
	// deletedKeyCopies is how often a deletion writes its key: in rows k, h and a, and again when GC removes it.
	deletedKeyCopies = 4
	// maxAnonymousRepairBytes bounds the DiskBytes of a repair while authentication is disabled.
	maxAnonymousRepairBytes = 4 << 10
)

// Grows reports whether the command may increase the size of the data, as in etcd: a branch of its transaction puts a
// key, or it grants a lease.
func (c *Command) Grows() bool {
	if c.Grant != nil {
		return true
	}
	isNoPut := func(op *Op) bool { return op.Put == nil }
	return c.kind() == kindTxn && !c.Txn.all(isNoPut)
}

// Repairs reports whether a command may use the last disk space: it does not grow, and root or the operator has issued
// it. The expiry of leases and their checkpoints do not count, because any user can cause them. While authentication is
// disabled every client is root, so only small commands count.
func (s *Store) Repairs(c *Command) bool {
	switch {
	case c.Grows():
		return false
	case c.isInternal():
		return c.kind() == kindOpen || c.kind() == kindAuth
	}

	state := s.Auth()
	if !state.Enabled() {
		size, _ := c.DiskBytes()
		return size <= maxAnonymousRepairBytes
	}

	rights, err := state.RightsOf(c.Caller)
	return err == nil && rights.Unrestricted()
}

// DiskBytes estimates how many bytes the command writes to log and store. If deletesMany is set, it deletes ranges or
// revokes leases, and writes Store.DeletionBytes in addition.
func (c *Command) DiskBytes() (size int64, deletesMany bool) {
	if c.kind() != kindTxn {
		return operationBytes, c.kind() == kindRevoke
	}

	noRange := c.Txn.all(func(op *Op) bool { return op.Delete == nil || len(op.Delete.End) == 0 })
	return int64(c.Txn.diskBytes()), !noRange
}

func (t *Txn) diskBytes() int {
	size := operationBytes
	for i := range t.Compares {
		c := &t.Compares[i]
		size += operationBytes + len(c.Key) + len(c.End) + len(c.Value)
	}

	for _, ops := range [][]Op{t.Success, t.Failure} {
		for i := range ops {
			size += operationBytes + ops[i].diskBytes()
		}
	}
	return size
}

func (o *Op) diskBytes() int {
	switch {
	case o.Put != nil:
		return 2 * (len(o.Put.Key) + len(o.Put.Value))
	case o.Delete != nil:
		return (1+deletedKeyCopies)*len(o.Delete.Key) + len(o.Delete.End)
	case o.Range != nil:
		return len(o.Range.Key) + len(o.Range.End)
	case o.Txn != nil:
		return o.Txn.diskBytes()
	}
	return 0
}

// DeletionBytes estimates how many bytes a command adds to the store by deleting ranges, in any branch, or by revoking
// leases, and returns the number of these keys. It stops counting once size exceeds limit. Errors: ErrClosed,
// ErrCorrupt, an error of the disk, the context's, or ErrWork of package limit.
func (s *Store) DeletionBytes(ctx context.Context, c *Command, limit int64) (size int64, keys int, err error) {
	count := func(key []byte) error {
		size += int64(operationBytes + deletedKeyCopies*len(key))
		if size > limit {
			return errStop
		}
		keys++
		return ctx.Err()
	}

	v := s.View().Within(ctx, c.scanBudget())
	defer v.Close()

	if c.kind() == kindRevoke {
		err = v.eachRevoked(c.Revoke, count)
	} else {
		err = v.eachInDeletedRanges(&c.Txn, count)
	}
	return size, keys, withoutStop(err)
}

// scanBudget keeps the measurement of a transaction within the work that the transaction itself may do.
func (c *Command) scanBudget() Budget {
	if c.Limits.Work == 0 || c.Limits.FreePass {
		return Budget{}
	}

	left := c.Limits.Work
	return Budget{Step: func() error {
		left -= stepWork
		if left < 0 {
			return limit.ErrWork.At(c.Limits.Work)
		}
		return nil
	}}
}

// eachInDeletedRanges calls f with the keys in the ranges that a transaction may delete, until f returns an error.
func (v *View) eachInDeletedRanges(t *Txn, f func(key []byte) error) (err error) {
	var deleted coverage
	t.all(func(op *Op) bool {
		if op.Delete == nil {
			return true
		}

		lo, hi, one := bounds(op.Delete.Key, op.Delete.End)
		if one {
			return true
		}
		for _, s := range deleted.add(span{lo, hi}) {
			if err = v.scan(s.lo, s.hi, func(kv KeyValue) error { return f(kv.Key) }); err != nil {
				break
			}
		}
		return err == nil
	})
	return err
}

// eachRevoked calls f with the keys of the leases, until f returns an error.
func (v *View) eachRevoked(r *Revocation, f func(key []byte) error) error {
	keys := attachedIter{r: v.snap}
	defer keys.close()

	for _, id := range r.Leases {
		if err := keys.each(id, nil, f); err != nil {
			return err
		}
	}
	return nil
}

// UsedBytes returns about how many bytes the keys and their history take as rows, with large values compressed. It
// includes rows that are not flushed yet, and none that GC has removed.
func (s *Store) UsedBytes() int64 { return s.published.Load().meta.usedBytes }

// DiskBytes returns about how much disk space an import of the view takes. Each of its two measures can only be too
// high: rows share the prefixes of their keys on disk, and the files also hold rows that were removed. It returns 0 if
// the store was closed.
func (v *View) DiskBytes() int64 {
	if v.gen == nil {
		return 0
	}
	return min(v.meta.usedBytes, v.gen.db.Size())
}

// Unflushed returns about how many bytes the next flushes write, or 0 once the store is closed.
func (s *Store) Unflushed() int64 {
	p, err := s.published.pin()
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
	p, err := s.published.pin()
	if err != nil {
		return 0
	}
	defer p.gen.release()
	return p.gen.db.Unmerged()
}

// Reclaim frees the disk space of the history that GC has purged. It may rewrite the whole store. Errors: ErrClosed,
// ErrCorrupt, an error of the disk, or the context's.
func (s *Store) Reclaim(ctx context.Context) error {
	p, err := s.published.pin()
	if err != nil {
		return err
	}
	defer p.gen.release()
	return p.gen.db.Reclaim(ctx)
}
