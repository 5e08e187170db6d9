package sim

import (
	"fmt"
	"slices"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
)

// maxMembers limits the cluster size. Random changes stop adding members once the run has created maxHostsOfChanges
// hosts, including those that were removed since.
const (
	maxMembers        = 7
	maxHostsOfChanges = 16
)

// changeMembership requests a random membership change from the leader. The change always promotes the learners that
// have caught up. In addition, it does the first of these that applies:
//
//   - It adds a learner, half of the time, if there is nothing to promote and the limits allow it.
//   - It removes a voter, if there are more than three.
//   - It changes a voter's address, if there is nothing to promote.
//
// The core decides whether the change is possible.
func (w *World) changeMembership() {
	l := w.leader()
	if l == nil {
		return
	}

	s := l.replica.Status()
	change := raft.Change{Promote: w.caughtUpLearners(s)}
	if w.rng.IntN(2) == 0 {
		change.ExpectedConfig = s.Config // makes the change conditional on the current membership
	}

	incoming, _ := s.Membership.Voters() // in a joint membership, the new voters
	name := "membership change: promote"
	mayAdd := len(s.Membership.Members) < maxMembers && len(w.hosts) < maxHostsOfChanges
	switch {
	case len(change.Promote) == 0 && mayAdd && w.rng.IntN(2) == 0:
		change.AddLearners = []raft.Member{w.newMember()}
		name = "membership change: add"
	case len(incoming) > 3:
		change.Remove = []raft.MemberID{pick(w, incoming)}
		name = "membership change: remove"
	case len(change.Promote) == 0:
		change.UpdateAddresses = []raft.AddressUpdate{
			{ID: pick(w, incoming), PeerAddress: fmt.Sprint("moved:", w.rng.IntN(9))},
		}
		name = "membership change: move"
	}

	w.change(l, incoming, change, name)
}

// newMember returns a member to add. Its host either starts now, or starts after it has been added.
func (w *World) newMember() raft.Member {
	if w.rng.IntN(2) == 0 {
		return w.addUnstarted()
	}
	return w.addHost().member()
}

// change asks the leader l for a membership change, unless too few of the given voters are healthy at the time that the
// leader handles the request. name is the coverage counter for the change.
func (w *World) change(l *host, voters []raft.MemberID, c raft.Change, name string) {
	w.request(l, func(done chan<- replica.ChangeOutcome) {
		if w.isSafeChange(voters, c) {
			l.replica.Change(c, done)
		}
	}, name)
}

// isSafeChange reports whether the change leaves a quorum of existing, healthy voters, as the real operator's planner
// requires. The core's own check is not enough, for two reasons:
//   - A leader still considers a member alive right after its data was destroyed.
//   - A promoted member cannot be counted on. It may hold extra entries from a failed leader, and then denies its vote
//     to the others, but cannot campaign itself until it learns that it is a voter.
func (w *World) isSafeChange(voters []raft.MemberID, c raft.Change) bool {
	isDamaged := func(id raft.MemberID) bool { return w.host(id).losesData() || w.host(id).alteration.pending() }
	if slices.ContainsFunc(c.Promote, isDamaged) {
		return false
	}
	remain := slices.DeleteFunc(slices.Clone(voters), func(id raft.MemberID) bool {
		return slices.Contains(c.Remove, id)
	})
	healthy := slices.DeleteFunc(slices.Clone(remain), isDamaged)
	// If any remaining voter is damaged, the healthy remaining voters alone must be a majority of the new membership.
	// Promoted members count towards its size, but not towards the majority.
	return len(healthy) == len(remain) || len(healthy) > (len(remain)+len(c.Promote))/2
}

// transfer requests a leadership transfer to a random member, or to one that the leader chooses.
func (w *World) transfer(name string) {
	if l := w.leader(); l != nil {
		to := raft.MemberID(0)
		if w.rng.IntN(2) == 0 {
			to = pick(w, w.hosts).id
		}
		w.request(l, func(done chan<- replica.ChangeOutcome) { l.replica.Transfer(to, done) }, name)
	}
}

// request calls ask on the leader l in the next event, and increments the coverage counter name if the request succeeds
// immediately.
func (w *World) request(l *host, ask func(chan<- replica.ChangeOutcome), name string) {
	done := make(chan replica.ChangeOutcome, 1)
	l.later(0, func() {
		ask(done)
		l.pump()
		select {
		case o := <-done:
			if o.Err == nil {
				w.count(name)
			}
		default:
		}
	})
}

// members returns the hosts of the leader's current membership. It returns nil if there is no leader, or if a
// membership change is in progress.
func (w *World) members() []*host {
	l := w.leader()
	if l == nil {
		return nil
	}

	s := l.replica.Status()
	if s.Membership.Joint() || !s.ConfigCommitted {
		return nil
	}

	var all []*host
	for _, x := range s.Membership.Members {
		all = append(all, w.host(x.ID))
	}
	return all
}
