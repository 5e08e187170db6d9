package kv

import (
	"context"
	"fmt"
)

// One command may delete any number of keys, by a range or with a lease. Every member holds all of them in memory while
// it applies the command, also when it replays its log. The number is therefore limited. The member that receives the
// request checks the limit before it proposes the command: it rejects requests that delete more keys, and puts that
// attach one more key to a lease that is at the limit.

// Memory to delete one key, measured with keys of 40 to 1000 bytes. It is used by the event, the rows, the tombstone
// and the batch.
const (
	removalOverhead = 1 << 10 // bytes
	removalFactor   = 8       // times the key's length
)

func removalBytes(key int) int { return removalOverhead + removalFactor*key }

// RemovalError means that a request, or the end of a lease, would delete more keys at once than the memory limit
// allows.
type RemovalError struct {
	Lease int64 // 0 for a request
}

// Error returns a message that says how to avoid the error.
func (e *RemovalError) Error() string {
	if e.Lease != 0 {
		return fmt.Sprintf("lease %016x has the maximum number of keys that a member can delete at once when the "+
			"lease ends: use several leases, or raise the memory limit of all members", uint64(e.Lease))
	}
	return "the request deletes more keys at once than the memory limit of the members allows: " +
		"delete smaller ranges one after the other, or raise the memory limit of all members"
}

// CheckRemoval returns a *RemovalError if a transaction would delete too many keys at once on the current state, in
// either branch.
func (s *Store) CheckRemoval(ctx context.Context, t *Txn) error {
	if s.opts.RemovalBytes == 0 {
		return nil
	}
	total := 0 // bytes of memory
	return t.addLarger(&total, func(op *Op) error {
		switch {
		case op.Put != nil && op.Put.Lease != 0:
			return s.checkAttach(op.Put.Lease, op.Put.Key)
		case op.Delete != nil && len(op.Delete.End) > 0:
			return s.addRemoval(ctx, op.Delete, &total)
		}
		return nil // the request contains the single key, so its size limit applies
	})
}

// addRemoval adds the memory that the deletion of a range takes to total.
func (s *Store) addRemoval(ctx context.Context, d *DeleteRequest, total *int) error {
	v := s.View()
	defer v.Close()
	v.ctx = ctx
	lo, hi, _ := bounds(d.Key, d.End)
	return v.scan(lo, hi, false, func(kv KeyValue) error {
		*total += removalBytes(len(kv.Key))
		if *total > s.opts.RemovalBytes {
			return &RemovalError{}
		}
		return nil
	})
}

// checkAttach returns a *RemovalError if the lease already has as many keys as can be deleted at once.
func (s *Store) checkAttach(id int64, key []byte) error {
	s.leasesMu.RLock()
	defer s.leasesMu.RUnlock()
	l := s.leases[id]
	full := l.keys.removal+removalBytes(len(key)) > s.opts.RemovalBytes
	if full && !l.keys.has(string(key)) {
		return &RemovalError{Lease: id}
	}
	return nil
}

// RevocableCount returns how many of the leases, counted from the first, one command may revoke: at least one, and as
// many as Options.RemovalBytes allows for their keys.
func (s *Store) RevocableCount(leases []int64) int {
	if s.opts.RemovalBytes == 0 {
		return len(leases)
	}

	s.leasesMu.RLock()
	defer s.leasesMu.RUnlock()

	sum := 0
	for i, id := range leases {
		l := s.leases[id]
		sum += l.keys.removal
		if sum > s.opts.RemovalBytes && i > 0 {
			return i
		}
	}

	return len(leases)
}
