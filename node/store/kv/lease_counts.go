package kv

import (
	"cmp"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// leaseCounts counts leases, to enforce the limits on their number. The store holds the totals, and a batch of commands
// holds the changes that it has not committed yet, which may be negative. The zero value is empty.
type leaseCounts struct {
	all     int
	byOwner map[string]int // has no entries that are 0
}

func countLeases(leases map[int64]heldLease) (c leaseCounts) {
	for _, l := range leases {
		c.addLeases(l.owner.Value(), 1)
	}
	return c
}

func (c *leaseCounts) addLeases(owner string, n int) {
	if c.byOwner == nil {
		c.byOwner = map[string]int{}
	}

	c.all += n
	c.byOwner[owner] += n
	if c.byOwner[owner] == 0 {
		delete(c.byOwner, owner)
	}
}

// apply adds the changes of a batch.
func (c *leaseCounts) apply(changes *leaseCounts) {
	for owner, n := range changes.byOwner {
		c.addLeases(owner, n)
	}
}

// checkGrant returns an error unless caller may be granted one more lease.
//
// So that no single user can take all leases, a user without the root role may hold at most half of the leases that
// other users leave available. For example, the limit is 1,000, of which a twentieth (limit.RootLeasePart) is reserved
// for root. If other users hold 150 of the remaining 950, this user may hold 400.
func (b *batch) checkGrant(caller auth.Caller, limits command.Limits) error {
	maxLeases := cmp.Or(limits.Leases, limit.DefaultLeases)
	total := b.s.leaseCounts.all + b.leaseCounts.all
	if total >= maxLeases {
		return limit.ErrLeases.At(maxLeases)
	}

	rights, err := b.auth.RightsOf(caller)
	if err != nil || rights.Unrestricted() {
		return err
	}

	// The user has reached half once it holds as many leases as are still free.
	own := b.s.leaseCounts.byOwner[caller.Name] + b.leaseCounts.byOwner[caller.Name]
	free := maxLeases - maxLeases/limit.RootLeasePart - total
	if own >= free {
		return limit.ErrLeaseShare.At(maxLeases)
	}
	return nil
}
