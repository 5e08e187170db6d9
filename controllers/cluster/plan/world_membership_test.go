package plan

import (
	"slices"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// This file simulates how the members of the simulated cluster (see world_test.go) handle the operator's admin
// requests: bootstrapping, opening to clients, leadership transfers and membership changes. A request that a real
// member would reject is ignored. A request that the planner should never have sent is recorded as a violation.
//
// In these functions, at is the observation from which the step was planned. It may be older than the world. A group is
// one Raft cluster, and w.serving is the group that has been opened to clients. A member's state is stored with its
// volume claim (claimState). A cluster version is represented by its minor number.

// receiver returns the state of the member that receives a request sent to the Pod to, or nil if the request is lost.
func (w *world) receiver(to Pod) *claimState {
	n := w.ordinal(to.Name)
	if p := w.pods[n]; p == nil || !p.running || p.terminating || w.unreachable[n] {
		return nil
	}
	return w.claims[n]
}

// groupLedBy returns the Raft group whose leader receives a request sent to the Pod to, or nil if no leader receives
// it.
func (w *world) groupLedBy(to Pod) *group {
	c := w.receiver(to)
	if c == nil {
		return nil
	}
	if g := w.group(c.cluster); g != nil && g.leader == c.member {
		return g
	}
	return nil
}

// openGroup performs OpenToClients. A new cluster gets the highest cluster version that its running members support.
func (w *world) openGroup(g *group) {
	if !w.persisted.Initialized {
		w.violation("opened before the cluster is initialized")
	}
	if w.serving != nil && w.serving != g {
		w.violation("a second group is opened to clients")
	}
	if !g.openToClients && w.persisted.ClusterVersion == "" {
		g.minor, _ = w.supportedMinor(g)
	}
	g.openToClients, w.serving = true, g
}

func (w *world) transferLeadership(g *group, to string) {
	if e, _ := g.membership.Find(to); votesInNew(e) && w.healthyMembers(g).has(to) {
		g.leader, g.term = to, g.term+1
	}
}

// bootstrap performs BootstrapCluster on the member with the state c. Like a real member, it forms a cluster only if
// its disk is empty and the cluster ID was derived from its own ID.
func (w *world) bootstrap(at *snapshot, s Step, pod Pod, c *claimState) {
	if w.serving != nil {
		w.violation("%s: a cluster is formed after one has served clients", s)
	}
	if pod.Report.MemberID != at.seen.Persisted.BootstrapMember {
		w.violation("%s: requested from a member other than the one in status", s)
	}
	if c.cluster == "" && !c.corrupt && !c.removed && c.member == w.persisted.BootstrapMember {
		c.cluster, c.caughtUp = w.persisted.ClusterID, true
		w.groups = append(w.groups, &group{
			id:     c.cluster,
			leader: c.member,
			term:   1,
			membership: &Membership{
				Index:     1,
				Committed: true,
				Members:   []admin.Member{{ID: c.member, Name: pod.Name, Suffrage: admin.SuffrageVoter}},
			},
		})
	}
}

// applyChange performs a membership change on the leader. It is a planner bug if the change is based on a different
// membership than the leader had reported, or overlaps another change. A change that merely arrives late is rejected
// without a violation.
func (w *world) applyChange(at *snapshot, g *group, change model.ChangeMembership) {
	leader, _ := at.seen.Leader()
	if m := leader.Report.Membership; change.Index != m.Index || m.Joint || !m.Committed {
		w.violation("change%s was planned on index %d, joint %v, committed %v",
			change.Describe(), m.Index, m.Joint, m.Committed)
		return
	}
	if change.Index != g.membership.Index || g.membership.Joint || !g.membership.Committed {
		return
	}

	members := slices.Clone(g.membership.Members)
	for _, m := range change.Add {
		if _, known := g.membership.Find(m.ID); known {
			return
		}
		if p, _ := at.seen.Pod(m.Name); minorIn(p.Report.Version) < g.minor {
			w.violation("change%s adds a member that lacks the cluster version", change.Describe())
		}
		members = append(members, m)
	}

	// Learners are removed directly. A change to the voters goes through a joint configuration, which runGroup
	// completes.
	joint := false
	members = slices.DeleteFunc(members, func(e admin.Member) bool {
		return !votesInNew(e) && slices.Contains(change.Remove, e.ID)
	})

	for i := range members {
		e := &members[i]
		switch {
		case slices.Contains(change.Promote, e.ID):
			// The leader does not promote a learner that has stopped responding, which may have happened since a
			// suspended operator planned the change.
			p := w.pods[w.ordinal(e.Name)]
			stopped := p == nil || !p.running
			if !w.hasCaughtUp(e.ID) || stopped {
				return
			}
			e.Suffrage, joint = admin.SuffrageIncoming, true
		case slices.Contains(change.Remove, e.ID):
			e.Suffrage, joint = admin.SuffrageOutgoing, true
		}
	}

	// The leader rejects a change after which the active voters would not be a quorum. The planner must not rely on
	// that, so the simulation rejects the change only if a member has stopped since the observation.
	stoppedSince := func(p Pod) bool {
		now := w.pods[w.ordinal(p.Name)]
		return p.Report != nil && (now == nil || !now.running)
	}
	losesQuorum := !hasQuorum(&Membership{Members: members}, w.healthyMembers(g))
	if losesQuorum && slices.ContainsFunc(at.seen.Pods, stoppedSince) {
		return
	}

	w.checkRemovals(at, g, change)
	hadQuorum := hasQuorum(g.membership, w.healthyMembers(g))
	old := g.membership
	w.changeMembership(g, members, joint)
	if hadQuorum && !hasQuorum(g.membership, w.healthyMembers(g)) {
		w.violation("change%s caused the loss of the quorum", change.Describe())
	}

	// The PodDisruptionBudget must be raised before the cluster grows, or a node drain could end the larger quorum. The
	// operator is excused while the API server rejects its housekeeping steps.
	voters := len(g.membership.Voters())
	grows := voters > len(old.Voters()) && voters > 2 && len(change.Remove) == 0
	unprotected := w.minAvailable == nil || *w.minAvailable < requiredAvailable(g.membership)
	if w.serving != nil && grows && unprotected && len(at.seen.Deferred) == 0 {
		w.violation("voters are added while minAvailable is below %d", requiredAvailable(g.membership))
	}
}

// checkRemovals checks that change removes no member that should stay. A voter may be removed if it is not desired, if
// the spec calls for its replacement, if its data is corrupt, or if another member replaces it in the same change. A
// learner may also be removed if its data is lost.
func (w *world) checkRemovals(at *snapshot, g *group, change model.ChangeMembership) {
	for _, id := range change.Remove {
		e, ok := g.membership.Find(id)
		if !ok {
			w.violation("change%s removes %s, which is not a member", change.Describe(), id)
			continue
		}
		if !at.want.IsDesired(e.Name) {
			continue
		}

		// An intact voter may be replaced only if at least two other voters remain.
		if mayReplace(at, e) && (!votesInNew(e) || len(g.membership.Voters()) >= 3) {
			continue
		}

		c := w.claims[w.ordinal(e.Name)]
		lost := c == nil || c.member != id || c.corrupt || c.removed
		// The member is replaced if another member with its name is a voter after this change.
		replaced := slices.ContainsFunc(g.membership.Members, func(o admin.Member) bool {
			return o.ID != id && o.Name == e.Name &&
				((votesInNew(o) && !slices.Contains(change.Remove, o.ID)) || slices.Contains(change.Promote, o.ID))
		})

		switch {
		case !lost:
			w.violation("change%s removes %s of %s, whose data is intact", change.Describe(), id, e.Name)
		case votesInNew(e) && !replaced && (c == nil || !c.corrupt):
			w.violation("change%s removes %s of %s before another member replaces it", change.Describe(), id, e.Name)
		}
	}
}

// mayReplace reports whether the spec calls for replacing member e even though its data is intact. There are three
// causes: the user has requested it, its node has been lost for too long, or its volume has another StorageClass. If
// the spec has no class, voters keep their volumes. A class that is known to be missing is no cause either.
func mayReplace(at *snapshot, e admin.Member) bool {
	c, _ := at.seen.Claim(e.Name)
	nodeLost := at.mayGiveUpNode(e.Name)
	otherClass := c.OtherClass && (at.want.Class != "" || !votesInNew(e)) && at.want.Class != missingClass
	return e.ID == at.want.ReplaceMember || nodeLost || otherClass
}
