package kv

import (
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv/engine"
	"raftsman.dev/node/store/limit"
)

// leaseCounts are the numbers that the limits of leases apply to. The store has those of its state, and a batch its
// changes to them. The zero value is empty.
type leaseCounts struct {
	all     int
	byOwner counts[string] // leases
	keys    counts[int64]  // by lease
}

// counts maps a name to a number other than 0.
type counts[K comparable] map[K]int

func (c *counts[K]) add(name K, n int) {
	if *c == nil {
		*c = counts[K]{}
	}
	(*c)[name] += n
	if (*c)[name] == 0 {
		delete(*c, name)
	}
}

// readLeaseCounts counts the leases of a state, and their keys.
func readLeaseCounts(r engine.Reader) (c leaseCounts, err error) {
	err = eachLease(r, func(l Lease) bool {
		c.addLeases(l.Owner, 1)
		return true
	})
	if err != nil {
		return leaseCounts{}, err
	}

	err = eachAttachedKey(r, func(id int64, _ []byte) { c.keys.add(id, 1) })
	return c, err
}

func (c *leaseCounts) addLeases(owner string, n int) {
	c.all += n
	c.byOwner.add(owner, n)
}

// moveKey counts a key that moves from one lease to another; 0 is none.
func (c *leaseCounts) moveKey(from, to int64) {
	if from == to {
		return
	}
	if from != 0 {
		c.keys.add(from, -1)
	}
	if to != 0 {
		c.keys.add(to, 1)
	}
}

// apply adds the changes of a batch.
func (c *leaseCounts) apply(changes *leaseCounts) {
	for owner, n := range changes.byOwner {
		c.addLeases(owner, n)
	}
	for id, n := range changes.keys {
		c.keys.add(id, n)
	}
}

func (b *batch) leaseKeyCount(id int64) int { return b.s.leaseCounts.keys[id] + b.leaseCounts.keys[id] }

// checkGrant returns an error unless a caller may have one more lease. A user without the role root may have half of
// the leases that the others leave, so that no user can take them all.
func (b *batch) checkGrant(caller auth.Caller) error {
	all := b.s.leaseCounts.all + b.leaseCounts.all
	if all >= limit.DefaultLeases {
		return limit.ErrLeases
	}

	rights, err := b.auth.RightsOf(caller)
	if err != nil || rights.Unrestricted() {
		return err
	}

	own := b.s.leaseCounts.byOwner[caller.Name] + b.leaseCounts.byOwner[caller.Name]
	free := limit.DefaultLeases - limit.RootLeases - all
	if own >= free {
		return limit.ErrLeaseShare
	}
	return nil
}

// checkAttach returns limit.ErrLeaseKeys if a put would attach one key too many. Keys that the transaction detaches
// make no room.
func (p *planner) checkAttach(put *PutRequest) error {
	before, _, err := p.src.stat(put.Key)
	if err != nil || before.Lease == put.Lease {
		return err
	}

	p.attached.add(put.Lease, 1)
	if p.src.leaseKeyCount(put.Lease)+p.attached[put.Lease] > limit.LeaseKeys {
		return limit.ErrLeaseKeys
	}
	return nil
}
