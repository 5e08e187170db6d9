package kv

import (
	"cmp"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// leaseCounts are the numbers that the limits of leases apply to. The store has the totals, and a batch its
// changes to them. The zero value is empty.
type leaseCounts struct {
	all     int
	byOwner map[string]int // without zeros
}

func countLeases(leases map[int64]Lease) (c leaseCounts) {
	for _, l := range leases {
		c.addLeases(l.Owner, 1)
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

// checkGrant returns an error unless a caller may have one more lease. A user without the role root may have half of
// the leases that the others leave, so that no user can take them all.
func (b *batch) checkGrant(caller auth.Caller, limits command.Limits) error {
	most := cmp.Or(limits.Leases, limit.DefaultLeases)
	all := b.s.leaseCounts.all + b.leaseCounts.all
	if all >= most {
		return limit.ErrLeases.At(most)
	}

	rights, err := b.auth.RightsOf(caller)
	if err != nil || rights.Unrestricted() {
		return err
	}

	own := b.s.leaseCounts.byOwner[caller.Name] + b.leaseCounts.byOwner[caller.Name]
	free := most - most/limit.RootLeasePart - all
	if own >= free {
		return limit.ErrLeaseShare.At(most)
	}
	return nil
}
