package kv

import (
	"fmt"
	"slices"
	"unique"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// heldLease is the form in which the store holds a lease in memory, under its ID. It is smaller than a Lease, because
// the memory of leases is taken from the memory for requests.
type heldLease struct {
	ttl, remainingTTL int64
	granted           uint64
	owner             unique.Handle[string]
}

func hold(l Lease) heldLease {
	return heldLease{ttl: l.TTL, remainingTTL: l.RemainingTTL, granted: l.Granted, owner: unique.Make(l.Owner)}
}

func (h heldLease) withID(id int64) Lease {
	return Lease{
		ID:           id,
		TTL:          h.ttl,
		RemainingTTL: h.remainingTTL,
		Granted:      h.granted,
		Owner:        h.owner.Value(),
	}
}

// readLeases reads all leases of the state.
func readLeases(r engine.Reader) (map[int64]Lease, error) {
	return readLeasesAs(r, func(l Lease) Lease { return l })
}

// readLeasesAs is like readLeases, but keeps only the result of form for each lease.
func readLeasesAs[T any](r engine.Reader, form func(Lease) T) (map[int64]T, error) {
	leases := map[int64]T{}
	err := eachLease(r, func(l Lease) bool {
		leases[l.ID] = form(l)
		return true
	})
	return leases, err
}

// eachLease calls f for every lease, until f returns false.
func eachLease(r engine.Reader, f func(Lease) bool) error {
	err := engine.EachRowOfKind(r, "the leases", prefixLease, func(key, value []byte) error {
		l, err := decodeLease(key, value)
		if err != nil {
			return err
		}
		if !f(l) {
			return engine.ErrStop
		}
		return nil
	})
	return engine.WithoutStop(err)
}

// leaseChanges collects the lease changes of a batch, which is a group of log entries that are committed together.
// Store.leases is updated only after that commit. leaseChanges avoids allocations, because leases are granted and
// revoked by the thousand.
type leaseChanges struct {
	changes []LeaseChange   // in order
	latest  map[int64]int32 // by lease ID: the index of the lease's newest entry in changes, plus 1

	// rejectedExpiries holds the IDs of expired leases whose revocation was rejected, for Changes.RejectedExpiries.
	rejectedExpiries []int64
}

// maxReusedLeases is the largest number of changes after which leaseChanges reuses its map. Maps do not shrink, and
// clearing a large map for each batch is slow.
const maxReusedLeases = 1 << 12

// clear removes the changes of leases.
func (c *leaseChanges) clear() {
	if c.latest == nil || len(c.changes) > maxReusedLeases {
		c.latest = map[int64]int32{}
	}
	clear(c.latest)
	c.changes = nil // not reused, because Options.OnChange may keep the slice
	c.rejectedExpiries = nil
}

// lease returns the lease with the given ID as of the batch's changes, and whether it exists. The stored form of a
// lease lacks the field NonRenewable, which withRenewability derives.
func (b *batch) lease(id int64) (Lease, bool) {
	if at := b.leases.latest[id]; at > 0 {
		c := &b.leases.changes[at-1]
		return c.Lease, !c.Revoked
	}
	held, ok := b.s.leases[id]
	if !ok {
		return Lease{}, false
	}
	return b.meta.withRenewability(held.withID(id)), true
}

// setLease records that l was granted, changed or deleted. It also adds the change to the state hash, the checksum by
// which members detect that their states have diverged.
func (b *batch) setLease(l Lease, deleted bool) {
	if before, existed := b.lease(l.ID); existed {
		b.leaseCounts.addLeases(before.Owner, -1)
	}
	if !deleted {
		b.leaseCounts.addLeases(l.Owner, 1)
	}

	b.leases.changes = append(b.leases.changes, LeaseChange{Lease: l, Revoked: deleted})
	b.leases.latest[l.ID] = int32(len(b.leases.changes))
	// Hash the lease's row. The scratch buffer holds the row's key in [:n], and its value in [n:].
	b.row = rowLease(b.row[:0], l.ID)
	n := len(b.row)
	if !deleted {
		b.row = appendLease(b.row, &l)
	}
	b.meta.hashRow(&b.buf, b.row[:n], b.row[n:])
}

// grant creates a lease that belongs to the caller.
func (b *batch) grant(l *Lease, caller auth.Caller, limits command.Limits) error {
	if _, exists := b.lease(l.ID); exists {
		return fmt.Errorf("lease %016x: %w", uint64(l.ID), ErrLeaseExists)
	}
	if err := b.checkGrant(caller, limits); err != nil {
		return err
	}

	granted := Lease{ID: l.ID, TTL: l.TTL, Granted: b.meta.Index}
	if user := b.auth.User(caller.Name); user != nil {
		granted.Owner = user.Name // all of the user's leases share this copy of the name
	}
	b.setLease(granted, false)
	return nil
}

// revoke deletes leases with their keys. A missing lease is an error only if r lists no other lease.
//
// A client's revocation has no term. If r has a term, it is that term's leader's decision that the leases have expired.
// Such a decision may be outdated by the time it is applied, in two ways:
//
//   - The command was committed in another term. It is then rejected with ErrFenced.
//   - A lease ID was granted again after r.AppliedIndex, the last entry that the leader had seen. That lease is
//     skipped. Lease.Granted is the log index of the grant.
func (b *batch) revoke(r *command.Revocation) (deletedKeys int64, err error) {
	if r.Term != 0 && r.Term != b.meta.Term {
		return 0, fmt.Errorf("revoke leases that expired in term %d: %w", r.Term, ErrFenced)
	}

	b.leases.changes = slices.Grow(b.leases.changes, len(r.Leases))
	for _, id := range r.Leases {
		l, exists := b.lease(id)
		if !exists && len(r.Leases) == 1 {
			return 0, fmt.Errorf("lease %016x: %w", uint64(id), ErrLeaseNotFound)
		}

		grantedAgain := r.Term != 0 && l.Granted > r.AppliedIndex // the ID was reused after the leader's decision
		if !exists || grantedAgain {
			continue
		}

		deleted, err := b.revokeOne(id)
		if err != nil {
			return 0, err
		}
		deletedKeys += deleted
	}

	return deletedKeys, nil
}

// revokeOne deletes a lease and all its keys at one revision.
func (b *batch) revokeOne(id int64) (deletedKeys int64, err error) {
	w := &txnExecution{batch: b, nextRevision: b.meta.Revision + 1}
	deletedKeys, err = w.deleteAttached(id)
	if err != nil {
		return 0, err
	}

	b.setLease(Lease{ID: id}, true)
	return deletedKeys, nil
}

// checkpoint saves the remaining TTLs of leases. It ignores outdated decisions in the same way as revoke.
func (b *batch) checkpoint(c *command.Checkpoint) error {
	if c.Term != 0 && c.Term != b.meta.Term {
		return fmt.Errorf("checkpoint leases of term %d: %w", c.Term, ErrFenced)
	}
	for _, left := range c.Leases {
		l, exists := b.lease(left.ID)
		grantedAgain := c.Term != 0 && l.Granted > c.AppliedIndex
		if exists && !grantedAgain {
			l.RemainingTTL = left.RemainingTTL
			b.setLease(l, false)
		}
	}
	return nil
}

// fillLeases writes or deletes the rows of the changed leases.
func (b *batch) fillLeases(rows *engine.Writer) {
	for _, id := range sortedKeys(nil, b.leases.latest) {
		l, present := b.lease(id)
		b.buf = rowLease(b.buf[:0], id)
		n := len(b.buf)
		b.buf = appendLease(b.buf, &l)
		rows.SetOrDelete(b.buf[:n], b.buf[n:], present)
	}
}

// applyLeases applies the changes of a committed batch to the leases in memory.
func (s *Store) applyLeases(b *batch) {
	for id := range b.leases.latest {
		if l, exists := b.lease(id); exists {
			s.leases[id] = hold(l)
		} else {
			delete(s.leases, id)
		}
	}

	var peak int
	s.leases, peak = ShrinkLeases(s.leases, int(s.peakLeases.Load()))
	s.peakLeases.Store(int64(peak))
}
