package plan

import (
	"fmt"
	"slices"
	"strconv"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// This file does for the simulated cluster (see world_test.go) what the reconciler and package act do for a real
// cluster: it performs the planner's steps. It also checks each step for safety, and records a violation if, for
// example, a step causes quorum loss or deletes a member's data.

// reconcile runs one complete reconcile of the operator, and returns its step.
func (w *world) reconcile() Step { return w.reconcileOrCrash(false) }

// reconcileOrCrash runs one reconcile of the operator. If crash is true, the operator crashes after it has written the
// status, and before it performs the step.
func (w *world) reconcileOrCrash(crash bool) Step {
	s := w.observe()
	step := w.next(s)
	w.tally.kinds[step.Kind()]++
	w.checkAdvice(step)
	if w.verbose {
		if line := "  " + step.String(); len(w.log) == 0 || w.log[len(w.log)-1] != line {
			w.log = append(w.log, line)
		}
	}
	if hash := hashStatus(s.seen); hash != w.statusHash {
		w.statusHash = hash
		w.resourceVersion++
	}

	w.persistOperation(operation(s.want, s.seen, step, w.now))
	w.persisted.Counts = s.seen.counts()
	w.persisted.InPlace = restoreInPlaceStatus(s.want, s.seen, step)
	w.persistVersions(s)
	if w.rng.IntN(16) == 0 {
		w.checkStatus(s, step)
	}

	switch {
	case crash:
	case w.isRejected(step):
		w.recordRejection(step, "refused")
	default:
		w.perform(s, step)
	}

	return step
}

// resumeOldOperator performs a step for an operator process that was suspended after it made its observation. As with
// the real API server, the step is rejected if the RaftCluster has been written in the meantime.
func (w *world) resumeOldOperator() {
	if w.snapshotCount < len(w.snapshots) {
		return
	}
	s := w.snapshots[w.rng.IntN(len(w.snapshots))]
	if s.version != w.resourceVersion {
		return
	}
	step := s.plan(w.now)
	w.logf("    a suspended operator resumes: %s", step)
	w.perform(s, step)
}

// checkStatus checks that the conditions contradict neither each other nor the observation.
func (w *world) checkStatus(s *snapshot, step Step) {
	status := &api.RaftClusterStatus{}
	Describe(status, 1, s.want, s.seen, step, w.now)
	is := map[string]bool{}
	for _, c := range status.Conditions {
		is[c.Type] = c.Status == "True"
	}

	ready := is[api.ConditionReady]
	switch {
	case ready && (is[api.ConditionReconciling] || is[api.ConditionStalled] || is[api.ConditionProgressing]):
		w.violation("Ready together with Reconciling, Stalled or Progressing: %v", status.Conditions)
	case ready && step.Reason != api.ReasonHibernated &&
		(status.UpdatedReplicas != s.want.Replicas || status.VotingMembers != s.want.Replicas):
		w.violation("Ready with %d voters and %d updated of %d",
			status.VotingMembers, status.UpdatedReplicas, s.want.Replicas)
	case is[api.ConditionAvailable] && !s.seen.Available():
		w.violation("Available although no member answers")
	case !ready && !is[api.ConditionReconciling] && !is[api.ConditionStalled] && !s.want.Paused:
		w.violation("neither Ready nor Reconciling nor Stalled: %s", step)
	}
}

func (w *world) violation(format string, args ...any) {
	w.violations = append(w.violations, fmt.Sprintf(format, args...))
}

func (w *world) logf(format string, args ...any) {
	if w.verbose {
		w.log = append(w.log, fmt.Sprintf(format, args...))
	}
}

// perform carries out step s, which was planned from the snapshot at. It ignores a step that package act or the API
// server would reject.
func (w *world) perform(at *snapshot, s Step) {
	if !s.Acts() {
		return
	}
	if w.want.Paused || w.want.Deleting {
		w.violation("%s acts although the RaftCluster is paused (%t) or deleted (%t)",
			s, w.want.Paused, w.want.Deleting)
	}
	if s.Event != "" {
		w.tally.events[s.Event]++
	}
	w.checkSuccessors(at, s)
	w.checkHealth(at, s)

	switch a := s.Action.(type) {
	case ApplyObjects:
		if w.resize(at, s, a.StatefulSet, a.Replicas) {
			w.apply(at, s, a.MinAvailable)
		}
	case ScaleStatefulSet:
		w.resize(at, s, a.StatefulSet, a.Replicas)
	case SetMinAvailable:
		w.setMinAvailable(a.MinAvailable)
	case PatchStatus:
		w.checkSilentNodes(at, s, a)
		w.patchVersions(s, a)
		w.patch(a)
	case FinalizeUpgrade:
		w.finalize(s, a)
	case AnnotateClaim:
		if c := w.claim(a.Claim); c != nil {
			c.annotated = a.MemberID
			c.abandoned = w.persisted.AbandonedClusters
		}
	case SetClaimOwner:
		if c := w.claim(a.Claim); c != nil {
			c.wrongMetadata = false
		}
	case ExpandClaim:
		w.expand(at, s, a)
	case ModifyClaim:
		w.modify(s, a)
	case RecreateStatefulSet:
		w.orphan(at, s, a.StatefulSet)
	case EvictPod:
		w.terminatePod(s, a.Pod, a.StatefulSet, true)
	case DeletePod:
		w.terminatePod(s, a.Pod, a.StatefulSet, false)
		if a.Force {
			w.forceDelete(s, a.Pod)
		}
	case DeleteEmptyClaim:
		if c := w.claim(a.Claim); c != nil && c.isEmpty() {
			c.terminating = true
		}
	case DeleteClaim:
		w.deleteClaim(s, a)
	case CreateClaim:
		if n := w.ordinal(a.Member); w.claims[n] == nil && w.refusedKind != kindClaim {
			w.claims[n] = &claimState{uid: w.id("claim"), class: at.want.Class, size: a.Size, capacity: a.Size}
			w.claims[n].createdEmpty = true
			w.claims[n].attributes = newAttributes(at.want.AttributesClass)
		}
	case RunJob:
		w.createJob(s, a)
	case DeleteJob:
		if w.job != nil && w.job.UID == a.Job.UID {
			w.deleteJob()
		}
	case BootstrapCluster:
		if c := w.receiver(a.Pod); c != nil {
			w.bootstrap(at, s, a.Pod, c)
		}
	case ChangeMembership:
		if g := w.groupLedBy(a.Leader); g != nil {
			w.applyChange(at, g, a)
		}
	case TransferLeadership:
		if g := w.groupLedBy(a.Leader); g != nil {
			w.transfer(g, a.To.Report.MemberID)
		}
	case OpenToClients:
		if g := w.groupLedBy(a.Leader); g != nil {
			w.checkRedundancy(at, g)
			w.open(g)
		}
	}
}

// ordinal returns the array index of the named Pod and its claim. For a name outside the cluster it returns the last
// index, which is never used.
func (w *world) ordinal(name string) int {
	if n := w.want.Ordinal(name); n >= 0 {
		return int(n)
	}
	return slots - 1
}

// claim returns the state of the planned claim, or nil if that claim no longer exists.
func (w *world) claim(planned Claim) *claimState {
	if c := w.claims[w.ordinal(planned.Pod)]; c != nil && c.uid == planned.UID {
		return c
	}
	return nil
}

// resize sets the StatefulSet's replica count, provided that the step was planned for the current count. It reports
// whether it did so.
func (w *world) resize(at *snapshot, s Step, planned *StatefulSet, replicas int32) bool {
	if (planned == nil) != (w.statefulSet == nil) || (planned != nil && planned.Replicas != w.statefulSet.Replicas) {
		return false
	}

	storage := at.statefulSet.Storage
	if apply, ok := s.Action.(ApplyObjects); ok {
		storage = apply.Storage
	}
	if w.statefulSet == nil {
		w.sets++
		w.templateClass = at.want.Class
		w.templateAttributes = at.want.AttributesClass
		w.statefulSet = &StatefulSet{UID: "set" + strconv.Itoa(w.sets), Storage: storage}
	}
	if at.seen.StatefulSet != nil && at.statefulSet.Storage.Cmp(storage) != 0 {
		w.violation("%s changes the size of new volumes from %s", s, at.statefulSet.Storage.String())
	}

	if w.statefulSet.Terminating || w.statefulSet.Storage.Cmp(storage) != 0 {
		return false // the StatefulSet is being deleted, or has been replaced
	}

	restores := w.persisted.InPlace.InProgress()
	if g := w.serving; g != nil && replicas > 0 && replicas < w.statefulSet.Replicas && !restores {
		for n, p := range w.pods {
			if p == nil || int32(n) < replicas {
				continue
			}
			if _, member := g.membership.Find(w.claims[n].member); member {
				w.violation("%s removes the Pod %s, which is still a member", s, w.names[n])
			}
		}
	}

	w.checkImage(at, s)
	w.statefulSet.Replicas = replicas
	w.statefulSet.Revision = at.revision
	w.statefulSet.Version = tagIn(at.image)
	w.statefulSet.Image = at.image
	w.statefulSet.Edited = false
	return true
}

// apply performs the part of ApplyObjects that creates or updates the PodDisruptionBudget.
func (w *world) apply(at *snapshot, s Step, minAvailable int32) {
	if w.minAvailable != nil && minAvailable < *w.minAvailable && w.budgetTooLow(at, minAvailable) {
		w.violation("%s lowers the budget from %d", s, *w.minAvailable)
	}
	if leader, ok := at.seen.Leader(); ok && w.serving != nil && minAvailable < requiredAvailable(leader.membership()) {
		w.violation("%s makes a budget below the %d that are needed", s, requiredAvailable(leader.membership()))
	}
	w.objectsOutdated, w.minAvailable = false, &minAvailable
	w.statefulSet.AbandonedClusters = at.seen.Persisted.AbandonedClusters
}

// setMinAvailable updates the PodDisruptionBudget, and checks that it is not lower than the current voters need.
func (w *world) setMinAvailable(minAvailable int32) {
	if w.minAvailable == nil {
		return
	}
	if g := w.currentGroup(); g != nil && w.serving != nil && minAvailable < requiredAvailable(g.membership) {
		w.violation("the budget is set to %d while %d are needed", minAvailable, requiredAvailable(g.membership))
	}
	w.minAvailable = &minAvailable
}

// budgetTooLow reports whether an ApplyObjects step wrongly lowers the PodDisruptionBudget: either the operator has
// seen the higher value, or the new value is below what the members need. Other reductions are allowed, because an
// operator that was suspended while the budget was deleted and recreated may apply the previous value.
func (w *world) budgetTooLow(at *snapshot, minAvailable int32) bool {
	return (at.seen.MinAvailable != nil && minAvailable < *at.seen.MinAvailable) ||
		(w.serving != nil && minAvailable < requiredAvailable(w.serving.membership))
}

// requiredAvailable returns the minAvailable that m needs: the larger majority of its two configurations. With one or
// two voters, the budget must allow one eviction.
func requiredAvailable(m *Membership) int32 {
	var now, old int32
	for _, e := range m.Members {
		if votesInNew(e) {
			now++
		}
		if votesInOld(e) {
			old++
		}
	}

	if most := max(now, old); most < 3 {
		return most - 1
	}
	return max(now, old)/2 + 1
}

// patch performs a PatchStatus step.
func (w *world) patch(p PatchStatus) {
	if (p.BootstrapMember != "" || p.AbandonCluster) && w.serving != nil {
		w.violation("a cluster is bootstrapped or abandoned after a cluster has served clients")
	}

	switch {
	case p.BootstrapMember != "":
		w.persisted.ClusterID, w.persisted.BootstrapMember = w.id("cluster"), p.BootstrapMember
	case p.AdoptCluster != "":
		w.persisted.ClusterID = p.AdoptCluster
	case p.AbandonCluster:
		w.persisted.ClusterID, w.persisted.BootstrapMember = "", ""
	}

	if p.InPlace != nil {
		w.patchRestore(p.InPlace)
	}
	if p.Recovery != nil {
		w.patchRecovery(p.Recovery)
	}
	if p.AbandonedClusters != nil {
		w.persisted.AbandonedClusters = p.AbandonedClusters
	}
	if p.Initialized {
		w.persisted.Initialized = true
	}
	if p.Hibernated != nil {
		w.persisted.HibernatedReplicas = *p.Hibernated
	}

	w.resourceVersion++
}

// terminatePod deletes or evicts a Pod, and checks that its cluster keeps the quorum if it had one.
func (w *world) terminatePod(s Step, pod Pod, set *StatefulSet, evict bool) {
	n := w.ordinal(pod.Name)
	p := w.pods[n]
	if p == nil || p.uid != pod.UID || p.terminating {
		return
	}
	if w.statefulSet == nil || set.UID != w.statefulSet.UID || set.Revision != w.statefulSet.Revision {
		return // the Pod would be recreated from a different template than planned
	}
	if evict && !w.evictionAllowed(n) {
		return
	}

	if s.Operation == api.OperationRollingUpdate && w.upgradeForbidden(w.statefulSet.Version) {
		w.violation("%s takes a member to version %s", s, w.statefulSet.Version)
	}
	if s.Operation == api.OperationRollingUpdate && w.statefulSet.Edited && p.running {
		w.violation("%s rolls out a template that another manager has edited", s)
	}

	g := w.group(w.claims[n].cluster)
	before := g != nil && hasQuorum(g.membership, w.healthyMembers(g))
	p.terminating = true
	if before && requiredAvailable(g.membership) > 1 && len(g.membership.Voters()) > 2 &&
		!hasQuorum(g.membership, w.healthyMembers(g)) {
		w.violation("%s caused the loss of the quorum", s)
	}
	if before && evict && g.leader == w.claims[n].member && len(g.membership.Voters()) > 1 {
		w.violation("%s evicts the leader", s)
	}
}

// evictionAllowed reports whether the PodDisruptionBudget allows evicting the Pod with the given ordinal. Even an
// unready Pod may be evicted only while the other Pods satisfy the budget, which is Kubernetes' default policy
// IfHealthyBudget (KEP-3017).
func (w *world) evictionAllowed(ordinal int) bool {
	var ready int32
	for n, p := range w.pods {
		if p == nil || p.terminating {
			continue
		}
		if w.ready(n) && n != ordinal {
			ready++
		}
	}
	return w.minAvailable == nil || ready >= *w.minAvailable
}

func (w *world) deleteClaim(s Step, a DeleteClaim) {
	n := w.ordinal(a.Claim.Pod)
	c := w.claim(a.Claim)
	if c == nil || c.terminating {
		return
	}

	p := w.pods[n]
	if (a.Pod == nil && (p != nil || w.statefulSet == nil || int32(n) < w.statefulSet.Replicas)) ||
		(a.Pod != nil && (p == nil || p.uid != a.Pod.UID || p.terminating != a.Pod.Terminating)) {
		return // package act rejects this, too
	}
	if w.persisted.InPlace.Cancelable() {
		w.checkRollbackPossible(s, c)
	} else if g := w.serving; g != nil {
		if _, member := g.membership.Find(c.member); member {
			w.violation("%s deletes the data of a member", s)
		}
	}

	c.terminating = true
}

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

func (w *world) open(g *group) {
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

func (w *world) transfer(g *group, to string) {
	if e, _ := g.membership.Find(to); votesInNew(e) && w.healthyMembers(g).has(to) {
		g.leader, g.term = to, g.term+1
	}
}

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
func (w *world) applyChange(at *snapshot, g *group, change ChangeMembership) {
	leader, _ := at.seen.Leader()
	if m := leader.Report.Membership; change.Index != m.Index || m.Joint || !m.Committed {
		w.violation("change%s was planned on index %d, joint %v, committed %v",
			change.describe(), m.Index, m.Joint, m.Committed)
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
		if p, _ := at.seen.pod(m.Name); minorIn(p.Report.Version) < g.minor {
			w.violation("change%s adds a member that lacks the cluster version", change.describe())
		}
		members = append(members, m)
	}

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
	before := hasQuorum(g.membership, w.healthyMembers(g))
	old := g.membership
	w.changeMembership(g, members, joint)
	if before && !hasQuorum(g.membership, w.healthyMembers(g)) {
		w.violation("change%s caused the loss of the quorum", change.describe())
	}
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
func (w *world) checkRemovals(at *snapshot, g *group, change ChangeMembership) {
	for _, id := range change.Remove {
		e, ok := g.membership.Find(id)
		if !ok {
			w.violation("change%s removes %s, which is not a member", change.describe(), id)
			continue
		}
		if !at.want.isDesired(e.Name) {
			continue
		}

		if mayReplace(at, e) && (!votesInNew(e) || len(g.membership.Voters()) >= 3) {
			continue
		}

		c := w.claims[w.ordinal(e.Name)]
		lost := c == nil || c.member != id || c.corrupt || c.removed
		replaced := slices.ContainsFunc(g.membership.Members, func(o admin.Member) bool {
			return o.ID != id && o.Name == e.Name &&
				((votesInNew(o) && !slices.Contains(change.Remove, o.ID)) || slices.Contains(change.Promote, o.ID))
		})

		switch {
		case !lost:
			w.violation("change%s removes %s of %s, whose data is intact", change.describe(), id, e.Name)
		case votesInNew(e) && !replaced && (c == nil || !c.corrupt):
			w.violation("change%s removes %s of %s before another member replaces it", change.describe(), id, e.Name)
		}
	}
}
