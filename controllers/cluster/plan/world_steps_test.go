package plan

import (
	"fmt"
	"strconv"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/clusterstatus"
	"raftsman.dev/controllers/cluster/model"
)

// This file does for the simulated cluster (see world_test.go) what the reconciler and package act do for a real
// cluster: it performs the planner's steps. Requests to members are in world_membership_test.go.
//
// The parameter at is the observation from which a step was planned. The world may have changed since then, so a step
// can go wrong in two ways. If package act or the API server would reject the step as outdated, the function simply
// returns, because that is normal. If the step takes effect and does harm, for example by causing quorum loss or
// deleting a member's data, the function records a violation, which fails the test.
//
// w.persisted is the RaftCluster's status. A group is one Raft cluster, and w.serving is the group that has been opened
// to clients, or nil. w.pods and w.claims are indexed by ordinal, and a claim also holds its member's state.

// reconcile runs one complete reconcile of the operator, and returns its step.
func (w *world) reconcile() Step { return w.reconcileOrCrash(false) }

// reconcileOrCrash runs one reconcile of the operator. If crash is true, the operator crashes after it has written the
// status, and before it performs the step.
func (w *world) reconcileOrCrash(crash bool) Step {
	s := w.observe()
	step := w.next(s)
	w.tally.kinds[step.Kind()]++
	w.checkAdvice(step)
	w.checkUpgradeBackup(s, step)
	if w.verbose {
		if line := "  " + step.String(); len(w.log) == 0 || w.log[len(w.log)-1] != line {
			w.log = append(w.log, line)
		}
	}

	// Write the status. Computing all of it is slow, so only the fields that the planner reads back are stored, and
	// only one reconcile in 16 checks the conditions.
	if hash := hashStatus(s.seen); hash != w.statusHash {
		w.statusHash = hash
		w.resourceVersion++
	}

	w.persistOperation(clusterstatus.Operation(s.want, s.seen, step, w.now))
	w.persisted.Counts = s.seen.Counts()
	w.persisted.InPlace = clusterstatus.RestoreInPlace(s.want, s.seen, decisions(s.want, s.seen, step, w.now))
	w.persisted.Standby = clusterstatus.Standby(s.want, s.seen)
	w.persistVersions(s)
	if w.oneIn(16) {
		w.checkStatus(s, step)
	}

	switch {
	case crash: // the step is never performed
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
	// w.snapshots holds recent observations. Wait until it has been filled.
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
	isTrue := map[string]bool{}
	for _, c := range status.Conditions {
		isTrue[c.Type] = c.Status == "True"
	}

	ready := isTrue[api.ConditionReady]
	reconcilingOrStalled := isTrue[api.ConditionReconciling] || isTrue[api.ConditionStalled]
	switch {
	case ready && (reconcilingOrStalled || isTrue[api.ConditionProgressing]):
		w.violation("Ready together with Reconciling, Stalled or Progressing: %v", status.Conditions)
	case ready && step.Reason != api.ReasonHibernated &&
		(status.UpdatedReplicas != s.want.Replicas || status.VotingMembers != s.want.Replicas):
		w.violation("Ready with %d voters and %d updated of %d",
			status.VotingMembers, status.UpdatedReplicas, s.want.Replicas)
	case isTrue[api.ConditionAvailable] && !s.seen.Available():
		w.violation("Available although no member answers")
	case isTrue[api.ConditionAvailable] && w.serving != nil && w.serving.isStandby:
		w.violation("a standby is Available")
	case !ready && !reconcilingOrStalled && !s.want.Paused:
		w.violation("neither Ready nor Reconciling nor Stalled: %s", step)
	}
}

// violation records that the planner has broken a safety invariant.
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
	w.checkRetention(at, s)

	switch a := s.Action.(type) {
	case model.ApplyObjects:
		if w.writeStatefulSet(at, s, a.StatefulSet, a.Replicas) {
			w.statefulSet.Generation++
			w.applyBudget(at, s, a.MinAvailable)
		}
	case model.ScaleStatefulSet:
		w.writeStatefulSet(at, s, a.StatefulSet, a.Replicas)
	case model.SetMinAvailable:
		w.setMinAvailable(a.MinAvailable)
	case model.PatchStatus:
		w.checkSilentNodes(at, s, a)
		w.patchVersions(s, a)
		w.patchStatus(a)
	case model.CreateUpgradeBackup:
		w.createUpgradeBackup(s, a)
	case model.FinalizeUpgrade:
		w.finalize(s, a)
	case model.AnnotateClaim:
		if c := w.claim(a.Claim); c != nil {
			c.annotated = a.MemberID
			c.abandoned = w.persisted.AbandonedClusters
		}
	case model.SetClaimOwner:
		if c := w.claim(a.Claim); c != nil {
			c.wrongMetadata = false
		}
	case model.ExpandClaim:
		w.expandClaim(at, s, a)
	case model.ModifyClaim:
		w.modifyClaim(s, a)
	case model.RecreateStatefulSet:
		w.orphanPods(at, s, a.StatefulSet)
	case model.EvictPod:
		w.terminatePod(s, a.Pod, a.StatefulSet)
	case model.DeletePod:
		w.terminatePod(s, a.Pod, a.StatefulSet)
		if a.Force {
			w.forceDelete(s, a.Pod)
		}
	case model.DeleteEmptyClaim:
		if c := w.claim(a.Claim); c != nil && c.isEmpty() {
			c.terminating = true
		}
	case model.DeleteClaim:
		w.deleteClaim(s, a)
	case model.CreateClaim:
		if n := w.ordinal(a.Member); w.claims[n] == nil && w.refusedKind != kindClaim {
			w.claims[n] = &claimState{uid: w.newID("claim"), class: at.want.Class, size: a.Size, capacity: a.Size}
			w.claims[n].createdEmpty = true
			w.claims[n].attributes = newAttributes(at.want.AttributesClass)
		}
	case model.RunJob:
		w.createJob(s, a)
	case model.DeleteJob:
		if w.job != nil && w.job.UID == a.Job.UID {
			w.deleteJob()
		}
	case model.BootstrapCluster:
		if c := w.receiver(a.Pod); c != nil {
			w.bootstrap(at, s, a.Pod, c)
		}
	case model.ChangeMembership:
		if g := w.groupLedBy(a.Leader); g != nil {
			w.applyChange(at, g, a)
		}
	case model.TransferLeadership:
		if g := w.groupLedBy(a.Leader); g != nil {
			w.transferLeadership(g, a.To.Report.MemberID)
		}
	case model.OpenToClients:
		if g := w.groupLedBy(a.Leader); g != nil {
			w.checkRedundancy(at, g)
			w.openGroupAs(at, g, a)
		}
	case model.SetRole:
		if g := w.groupLedBy(a.Leader); g != nil {
			g.setRole(a.Request)
		}
	case model.RequestMigration:
		if w.receiver(a.Pod) != nil {
			w.pods[w.ordinal(a.Pod.Name)].sourceDigest = a.Source.Digest()
		}
	}
}

// ordinal returns the array index of the named Pod and its claim. For a name outside the cluster it returns the last
// index, which is never used.
func (w *world) ordinal(name string) int {
	if n := w.want.Ordinal(name); n >= 0 {
		return int(n)
	}
	return maxPods - 1
}

// claim returns the state of the planned claim, or nil if that claim no longer exists.
func (w *world) claim(planned Claim) *claimState {
	if c := w.claims[w.ordinal(planned.Pod)]; c != nil && c.uid == planned.UID {
		return c
	}
	return nil
}

// writeStatefulSet performs the part of ApplyObjects or ScaleStatefulSet that creates or updates the StatefulSet. It
// sets the replica count and the Pod template, and reports whether it did so. It does nothing if the StatefulSet no
// longer has the size for which the step was planned.
func (w *world) writeStatefulSet(at *snapshot, s Step, planned *model.StatefulSet, replicas int32) bool {
	if (planned == nil) != (w.statefulSet == nil) {
		return false // the StatefulSet has been created or deleted since the observation
	}
	if planned != nil && planned.Replicas != w.statefulSet.Replicas {
		return false
	}

	storage := at.statefulSet.Storage
	if apply, ok := s.Action.(model.ApplyObjects); ok {
		storage = apply.Storage
	}
	if w.statefulSet == nil {
		w.statefulSetCount++
		w.templateClass = at.want.Class
		w.templateAttributes = at.want.AttributesClass
		w.statefulSet = &model.StatefulSet{UID: "set" + strconv.Itoa(w.statefulSetCount), Storage: storage}
	}
	if at.seen.StatefulSet != nil && at.statefulSet.Storage.Cmp(storage) != 0 {
		w.violation("%s changes the size of new volumes from %s", s, at.statefulSet.Storage.String())
	}

	if w.statefulSet.Terminating || w.statefulSet.Storage.Cmp(storage) != 0 {
		return false // the StatefulSet is being deleted, or has been replaced
	}

	// A scale-in must remove a member from the membership before it removes the Pod. Stopping all Pods is allowed, and
	// so is any size during an in-place restore.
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

// applyBudget performs the rest of ApplyObjects: it creates or updates the PodDisruptionBudget, and sets the abandoned
// cluster IDs in the Pod template. It checks that the budget still protects the quorum.
func (w *world) applyBudget(at *snapshot, s Step, minAvailable int32) {
	if w.minAvailable != nil && minAvailable < *w.minAvailable && w.budgetTooLow(at, minAvailable) {
		w.violation("%s lowers the budget from %d", s, *w.minAvailable)
	}
	if leader, ok := at.seen.Leader(); ok && w.serving != nil && minAvailable < requiredAvailable(leader.Membership()) {
		w.violation("%s makes a budget below the %d that are needed", s, requiredAvailable(leader.Membership()))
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

// patchStatus performs a PatchStatus step.
func (w *world) patchStatus(p model.PatchStatus) {
	if (p.BootstrapMember != "" || p.AbandonCluster) && w.serving != nil {
		w.violation("a cluster is bootstrapped or abandoned after a cluster has served clients")
	}

	switch {
	case p.BootstrapMember != "":
		w.persisted.ClusterID, w.persisted.BootstrapMember = w.newID("cluster"), p.BootstrapMember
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
func (w *world) terminatePod(s Step, pod Pod, set *model.StatefulSet) {
	_, evict := s.Action.(model.EvictPod)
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
	hadQuorum := g != nil && hasQuorum(g.membership, w.healthyMembers(g))
	p.terminating = true

	// A cluster with one or two voters cannot be updated without losing its quorum for a moment.
	toleratesFailure := hadQuorum && requiredAvailable(g.membership) > 1 && len(g.membership.Voters()) > 2
	if toleratesFailure && !hasQuorum(g.membership, w.healthyMembers(g)) {
		w.violation("%s caused the loss of the quorum", s)
	}
	if hadQuorum && evict && g.leader == w.claims[n].member && len(g.membership.Voters()) > 1 {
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

// deleteClaim performs DeleteClaim, and checks that the claim does not hold a member's data. A restore may delete such
// a claim, as long as it can still be rolled back.
func (w *world) deleteClaim(s Step, a model.DeleteClaim) {
	n := w.ordinal(a.Claim.Pod)
	c := w.claim(a.Claim)
	if c == nil || c.terminating {
		return
	}

	// The plan either named the Pod that uses the claim, or assumed that no Pod does. That must still be true.
	p := w.pods[n]
	unused := p == nil && w.statefulSet != nil && int32(n) >= w.statefulSet.Replicas
	samePod := a.Pod != nil && p != nil && p.uid == a.Pod.UID && p.terminating == a.Pod.Terminating
	asPlanned := samePod || (a.Pod == nil && unused)
	if !asPlanned {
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

// forceDelete removes a Pod without waiting for its kubelet. The process may still be running, so this checks that it
// is no longer a member.
func (w *world) forceDelete(s Step, planned Pod) {
	n := w.ordinal(planned.Name)
	p := w.pods[n]
	if p == nil || p.uid != planned.UID {
		return
	}

	if _, member := w.serving.membership.Find(w.claims[n].member); member || !w.claims[n].terminating {
		w.violation("%s, whose volume is still in use", s)
	}
	p.terminating, p.forceDeleted = true, true
}
