package sim

import (
	"slices"

	"raftsman.dev/node/raft"
)

// runOperator performs one step of a simplified operator. The operator promotes learners that have caught up, and
// replaces members whose data is lost with new members on empty disks. It randomly either adds the new member first or
// removes the lost member first.
func (w *World) runOperator() {
	members := w.members()
	// members is empty if there is no leader, or if a membership change is in progress.
	if len(members) == 0 {
		return
	}

	l := w.leader()
	s := l.replica.Status()
	voters, _ := s.Membership.Voters()
	var lost []raft.MemberID
	hasLearner := false

	for _, h := range members {
		if h.diskFault.dataLost {
			lost = append(lost, h.id)
		} else if !slices.Contains(voters, h.id) {
			hasLearner = true
		}
	}

	caughtUp := w.caughtUpLearners(s)
	if len(lost) == 0 && len(caughtUp) == 0 {
		return
	}

	change, what := raft.Change{ExpectedConfig: s.Config}, "lost member replaced"
	if len(lost) == 0 {
		what = "learner promoted"
	}

	// A lost learner is simply removed. A lost voter is sometimes removed first too, if at least two voters remain.
	removeFirst := func() bool {
		return !slices.Contains(voters, lost[0]) || (len(voters) > 2 && w.rng.IntN(2) == 0)
	}

	switch {
	case len(caughtUp) > 0:
		change.Promote = caughtUp
		change.Remove = lost
	case removeFirst():
		change.Remove = lost[:1]
	case !hasLearner && len(w.hosts) < maxHosts:
		change.AddLearners = []raft.Member{w.unjoinedHost().member()}
	default: // wait for the learner to catch up
		return
	}

	w.change(l, voters, change, what)
}

// maxHosts limits the total number of hosts in a run, including replacements.
const maxHosts = 40

// caughtUpLearners returns the learners that can be promoted.
func (w *World) caughtUpLearners(s raft.Status) []raft.MemberID {
	var ids []raft.MemberID
	for _, p := range s.Progress {
		x, _ := s.Membership.Find(p.ID)
		if x.Suffrage == raft.SuffrageLearner && p.CaughtUp && !w.host(p.ID).losesData() {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// unjoinedHost returns a running host that has not joined the cluster, or starts a new one.
func (w *World) unjoinedHost() *host {
	for _, h := range w.runningHosts() {
		if h.dir.Identity().Cluster == 0 {
			return h
		}
	}
	return w.addHost()
}
