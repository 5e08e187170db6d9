package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file chooses the one step that a reconcile performs. Next tries a list of rules in order of priority, and takes
// the step of the first rule that applies. The file holds that list, and the rules for the Kubernetes objects, for
// hibernation and for dead Pods. The other rules are in the other files of the package.
//
// Each rule compares want with seen. want is the desired state, from the RaftCluster's spec. seen is the observed
// state: the Kubernetes objects, each member's status (its report), and the values that the operator has saved in the
// RaftCluster's status (seen.Persisted). A claim is a PersistentVolumeClaim.

// rule returns the next step and true if it applies. If it returns false, the step is ignored and the next rule is
// tried.
type rule func(want Spec, seen Observation) (Step, bool)

// quorumRule is a rule that runs only if there is a leader with a quorum. m is the leader's membership.
type quorumRule func(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool)

// rules are the rules that need no quorum, in order of priority. The first rule that applies determines the step.
var rules = []rule{
	// Change nothing while the RaftCluster is deleted, paused or too old, or its predecessor is being
	// garbage-collected.
	deleting,
	paused,
	tooOld,
	awaitGarbageCollection,

	// Recover the abandoned cluster IDs after the status was lost, before applyObjects drops them from the template.
	adoptAbandonedClusters,

	// Update users before the rules that may wait, so that revoking access is not delayed.
	updateAccess,

	// Establish which cluster the members belong to, and stop if they disagree.
	foreignMembers,
	adoptCluster,

	// Tell a standby what to follow, and whether to serve.
	sendMigrationSource,
	updateRole,

	// Update the Kubernetes objects, which disrupts no member. After awaitStatefulSet, the StatefulSet exists.
	applyObjects,
	awaitStatefulSet,
	setClaimOwners,
	expandVolumes,
	modifyVolumes,

	// Run the operations that stop all Pods, before a later rule starts the Pods again.
	continueRestoreInPlace,
	hibernate,
	resume,
	continueRecovery,
	beginRestoreInPlace,

	// Correct the claim template and unbound claims, because a wrong storage class keeps Pods and Jobs from starting.
	changeTemplateClass,
	deleteEmptyClaims,

	// Restore a backup into a new cluster.
	continueRestore,
	restoreBeforePods,

	// Unblock Pods that cannot start. A quorum may depend on them.
	deleteDeadPods,
	deleteNeverReadyPods,
	deletePodsWithoutClaim,
	createClaims,

	// Create the cluster, unless some volume may still hold its data.
	scaleBeforeBootstrap,
	onlyCopies,
	abandonCluster,
	bootstrap,
	requestBootstrap,

	// Bring back members' Pods after another client has scaled the StatefulSet down.
	restorePods,
}

// quorumRules are tried after rules, also in order of priority: pending membership changes come before new changes,
// replacing lost members before scaling, and scaling before rolling updates.
//
// No rule calls the next rule. Instead, each step removes the reason why its rule applied, so that a later reconcile
// gets further down the list. For example, a scale-in from five members to three goes through these rules:
//
//	observed                      rule             if it came earlier
//	demo-3 and demo-4 vote        removeMembers
//	their Pods still exist        scaleIn          three of five voters would run: one more failure ends the quorum
//	their volumes still exist     deleteVolumes    voters would lose entries that they have acknowledged
var quorumRules = []quorumRule{
	// Let a pending membership change complete before starting another.
	awaitMembershipChange,

	// Finish creating the cluster. Every claim must record its member before the first client is served, because these
	// annotations are how the cluster is found again if its status is lost.
	initialize,
	annotateClaims,
	openToClients,

	// Remove members that are lost or cannot work, and give their Pods a fresh start.
	removeLostMembers,
	replaceCorruptMember,
	replaceAfterNodeLoss,
	changeLearnerClass,
	deleteReplacedMember,
	restartRemovedMember,
	deleteUnsupportedPods,

	// Add members with empty volumes as learners, and promote those that replace a lost voter.
	addLearners,
	replaceLostMembers,

	// Replace a member whose claim is being deleted, before its Pod restarts at a worse moment.
	evictBeforeDataLoss,

	// Scale. A scale-in removes the members, then their Pods, then their volumes.
	removeMembers,
	scaleOut,
	promoteLearners,
	scaleIn,
	deleteVolumes,
	relaxDisruptionBudget,

	// Make planned changes to a cluster that has the desired size.
	replaceMember,
	recreateStatefulSet,
	backUpBeforeUpgrade,
	rollingUpdate,

	// Wait for members that are missing or behind, and report a requested replacement that cannot start yet.
	awaitMembers,
	pendingReplacement,

	// Move the next member to a new StorageClass only after the previous member is back.
	changeMemberClass,

	// Report what is left to wait for. This comes last, because an earlier rule may be the remedy.
	awaitHealth,
	awaitExpansion,
}

// Next returns the step to perform now. The step's action is None if the cluster matches the spec, or if nothing may be
// changed.
func Next(want Spec, seen Observation, now time.Time) Step {
	// A step is withheld (skipped) if it deletes an object that Kubernetes would refuse to create again. For example, a
	// rolling update is withheld if a dry run has shown that a quota rejects the new Pod. seen.Refused holds the failed
	// dry runs. If the other rules find nothing to do, explain makes the step report the refusal.
	withheld := withholding{refused: seen.Refused}
	// The Pod template must not be rolled out if it has an unsupported version or a manual edit. In that case,
	// withoutRollout makes all Pods look up to date to the rules.
	seenByRules := withoutRollout(seen, want)
	step := firstStep(want, seenByRules, now, &withheld)
	step = withheld.explain(step)

	// Finalize an upgrade only if there is nothing else to do.
	if step.Healthy() {
		if s, ok := finalize(want, seen, now); ok {
			step = s
		}
	}
	// A wait belongs to the operation in progress, such as a rolling update, so the status keeps showing that
	// operation.
	if step.Waiting() && step.Operation == "" {
		step.Operation = seen.Persisted.Operation.Name()
	}

	// The checks add causes and warnings to the step, but never start or prevent an action.
	s := &situation{want: want, seen: seen, step: step, now: now}
	for _, check := range checks {
		addFinding(&s.step, check(s))
	}
	// Clusters that use the operator's default image take turns to roll out a new image. If it is this cluster's turn
	// and the step changes nothing, return the step that starts the rollout instead.
	return orStartOfRollout(want, seen, s.step)
}

// firstStep returns the step of the first rule that applies and is not withheld. withheld remembers the first step that
// it has skipped.
func firstStep(want Spec, seen Observation, now time.Time, withheld *withholding) Step {
	for _, r := range rules {
		if s, ok := r(want, seen); ok && withheld.allows(s) {
			return s
		}
	}

	if !seen.Available() && model.RequestsRecovery(want, seen) {
		return proposeRecovery(want, seen, now)
	}
	leader, ok := seen.Leader()
	if !ok {
		return awaitQuorum(want, seen)
	}
	for _, r := range quorumRules {
		if s, ok := r(want, seen, leader, leader.Membership()); ok && withheld.allows(s) {
			return s
		}
	}
	if damage := model.DescribeDamage(seen); damage != "" {
		return Step{Action: model.Wait{}, Reason: api.ReasonMemberUnhealthy, Message: damage}
	}
	return Step{
		Action:  model.None{},
		Reason:  api.ReasonQuorumHealthy,
		Message: "all members are healthy and up to date",
	}
}

func deleting(want Spec, _ Observation) (Step, bool) {
	return Step{
		Action:  model.None{},
		Reason:  api.ReasonDeleting,
		Message: "the RaftCluster is being deleted, and its objects with it",
	}, want.Deleting
}

func paused(want Spec, _ Observation) (Step, bool) {
	return Step{
		Action:  model.None{},
		Reason:  api.ReasonPaused,
		Message: "spec.paused is true: reconciliation is paused",
	}, want.Paused
}

// applyObjects is the rule that applies the Kubernetes objects if any of them is outdated. It does not change the
// replica count or the volume size.
func applyObjects(want Spec, seen Observation) (Step, bool) {
	if len(seen.Outdated) == 0 {
		return Step{}, false
	}

	var objects []string
	for _, o := range seen.Outdated {
		objects = append(objects, fmt.Sprintf("%s %s (%s)", o.Kind, o.Name, o.Reason))
	}

	// Keep the operation in progress, because an operation such as scaling makes the StatefulSet outdated itself.
	operation := bootstrapOr(seen, seen.Persisted.Operation.Name())
	s := Step{
		Action: model.ApplyObjects{
			StatefulSet:  seen.StatefulSet,
			Image:        seen.Image(want),
			Replicas:     appliedReplicas(want, seen),
			MinAvailable: appliedMinAvailable(want, seen),
			Storage:      appliedStorage(want, seen),
			Outdated:     seen.Outdated,
		},
		Reason:    api.ReasonApplyingObjects,
		Operation: operation,
		Message:   "updating objects: " + strings.Join(objects, ", "),
	}
	// A volume expansion ends by deleting and recreating the StatefulSet. In that case, report s as part of it.
	return finishExpansion(want, seen, s), true
}

// appliedReplicas returns the replica count with which the StatefulSet is applied. A deleted StatefulSet is recreated
// with the count that its members need, instead of the count in the spec. For example, if there are five voters and the
// spec was just changed to one replica, a single Pod would never have the quorum to remove the other four.
func appliedReplicas(want Spec, seen Observation) int32 {
	switch {
	case seen.StatefulSet != nil: // only the scaling rules change an existing StatefulSet's count
		return seen.StatefulSet.Replicas
	case seen.Persisted.StoppedForJob() || restoreGoesFirst(want, seen): // a restore or recovery Job runs first
		return 0
	case seen.Persisted.ClusterID != "": // the cluster exists, but its StatefulSet was deleted
		return podsBeforeDeletion(want, seen)
	}
	return want.Replicas // a new cluster
}

// appliedMinAvailable returns the minAvailable with which the PodDisruptionBudget is applied. Before the cluster is
// bootstrapped, the budget protects no Pod, because the Pods hold no data and the budget would only block node drains.
func appliedMinAvailable(want Spec, seen Observation) int32 {
	var current int32
	if seen.MinAvailable != nil {
		current = *seen.MinAvailable
	}

	if m := seen.Membership(); m != nil {
		// Raising the budget is always safe. Lowering it is left to relaxDisruptionBudget, which uses the leader's
		// membership.
		return max(current, budgetFor(m))
	}
	// The budget of an existing cluster is missing, and no member reports a membership. Use the cluster's size.
	if seen.MinAvailable == nil && seen.Persisted.Initialized {
		return budget(int(max(want.Replicas, seen.Persisted.HibernatedReplicas)))
	}
	return current
}

// podsBeforeDeletion estimates how many Pods an existing cluster had before its StatefulSet was deleted or scaled down.
// It finds the highest ordinal that is still in use. For example, if the only traces are the Pod demo-1 and the claim
// of demo-4, the result is 5. Without any trace, it returns the size in the spec.
func podsBeforeDeletion(want Spec, seen Observation) int32 {
	staysHibernated := seen.Persisted.HibernatedReplicas > 0 && want.Replicas == 0
	if staysHibernated {
		return 0
	}

	var n int32
	if leader, ok := seen.Leader(); ok {
		// The leader knows the membership. Ignore the claims, which may include retained claims of removed members.
		n = leader.Membership().RequiredPods(want)
	} else if len(seen.Claims) > 0 {
		// Any claim may belong to a member, even a new claim that is not annotated with a member ID yet.
		highest := seen.Claims[len(seen.Claims)-1] // Claims and Pods are sorted by ordinal
		n = want.Ordinal(highest.Pod) + 1
	}
	if len(seen.Pods) > 0 {
		highest := seen.Pods[len(seen.Pods)-1]
		n = max(n, want.Ordinal(highest.Name)+1)
	}
	if n == 0 {
		return want.Replicas
	}

	return n
}

// hibernate is the rule for zero replicas. It stops all Pods, and keeps the membership and the volumes.
func hibernate(want Spec, seen Observation) (Step, bool) {
	if want.Replicas != 0 {
		return Step{}, false
	}

	if loss := seen.LossIfAllPodsStop(); loss != "" && seen.StatefulSet.Replicas > 0 {
		s := Step{Reason: api.ReasonMemberUnhealthy, Operation: api.OperationHibernate}
		return s.Wait("hibernating would lose the quorum, because %s", loss)
	}

	s := Step{
		Reason:    api.ReasonHibernated,
		Operation: api.OperationHibernate,
		Message:   "replicas is 0: stopping all Pods",
	}

	// Save the size before the Pods stop, because afterwards no member can be asked how many Pods a quorum needs.
	switch {
	case seen.StatefulSet.Replicas > 0 && seen.Persisted.HibernatedReplicas == 0:
		s.Action = model.PatchStatus{Hibernated: new(seen.StatefulSet.Replicas)}
	case seen.StatefulSet.Replicas > 0:
		s.Action = model.ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: 0}
	case len(seen.Pods) > 0:
		s.Action = model.Wait{}
	default:
		s.Action = model.None{}
		s.Operation = ""
		s.Message = "replicas is 0: all Pods are stopped, membership and volumes are kept"
	}

	return s, true
}

// resume is the rule that ends hibernation. It starts as many Pods as there were before. If the spec has a different
// size, later rules scale the cluster afterwards.
func resume(_ Spec, seen Observation) (Step, bool) {
	if seen.Persisted.HibernatedReplicas == 0 {
		return Step{}, false
	}

	s := Step{
		Reason:    api.ReasonMemberStarting,
		Operation: api.OperationResume,
		Message:   "resuming from hibernation",
	}
	if seen.StatefulSet.Replicas < seen.Persisted.HibernatedReplicas {
		s.Action = model.ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: seen.Persisted.HibernatedReplicas}
		return s, true
	}

	// The StatefulSet has its old size, so forget the saved size.
	s.Action = model.PatchStatus{Hibernated: new(int32(0))}
	return s, true
}

// restorePods is the rule that brings back the members' Pods after another client has scaled the StatefulSet down. It
// never scales down, because surplus Pods do no harm, and the rule scaleIn deletes them later.
func restorePods(want Spec, seen Observation) (Step, bool) {
	if !seen.Persisted.Initialized {
		return Step{}, false
	}

	need := podsToRestore(want, seen)
	if seen.StatefulSet.Replicas >= need {
		return Step{}, false
	}

	s := Step{
		Action: model.ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: need},
		Reason: api.ReasonQuorumLost,
		Message: fmt.Sprintf("the StatefulSet was scaled down to %d replicas, but its members need %d Pods",
			seen.StatefulSet.Replicas, need),
	}
	if seen.Verdict().Quorum != admin.QuorumLost {
		s.Reason = api.ReasonMemberUnhealthy
	}
	return s, true
}

// podsToRestore returns the number of replicas that restorePods ensures. For example, there are five members, and the
// spec was just changed to three:
//
//	with a leader       3    the leader can remove demo-3 and demo-4 while they are down
//	without a leader    5    the quorum may depend on demo-3 and demo-4
func podsToRestore(want Spec, seen Observation) int32 {
	m := seen.Membership()
	if m == nil {
		return podsBeforeDeletion(want, seen)
	}
	if _, hasLeader := seen.Leader(); !hasLeader {
		return m.RequiredPods(want)
	}

	var need int32
	for _, e := range m.Members {
		if ordinal := want.Ordinal(e.Name); ordinal < want.Replicas {
			need = max(need, ordinal+1)
		}
	}
	return need
}

// deleteDeadPods is the rule that deletes Pods with an outdated revision and no running member. For example, a bad
// image has made a Pod crash, and the user has reverted the spec. The Pod gets the good image only when it is
// recreated. canary.go explains the exception.
func deleteDeadPods(_ Spec, seen Observation) (Step, bool) {
	// After the status was lost, claims and ready Pods may be the only evidence that a cluster exists.
	hasMember := func(c Claim) bool { return c.MemberID != "" }
	serves := func(p Pod) bool { return p.Ready }
	clusterExists := seen.Persisted.ClusterID != "" ||
		slices.ContainsFunc(seen.Claims, hasMember) ||
		slices.ContainsFunc(seen.Pods, serves)

	for _, p := range seen.Pods {
		// A running container that does not answer the operator may still be part of the quorum, so it is spared.
		// Before a cluster exists, there is no quorum to protect.
		dead := !p.Ready && p.Report == nil && (!p.Running || !clusterExists)
		if !dead || !seen.IsOutdated(p) || p.Terminating || isBetterOffRestarting(seen, p) {
			continue
		}
		if seen.DeletionLosesNeededData(p) {
			continue
		}

		// A dead Pod is normally deleted without a dry run of the new Pod. The dead Pod still counts against the quota,
		// so a full quota would reject the dry run forever.
		s := deleteOutdatedPod(seen, p, "and no running member")

		// There is one exception. A member that has crashed may be about to restart. If the new Pod needs more
		// resources, it may not fit into the quota even after the deletion, and the member would stay down.
		hasCrashed := !p.CrashedAt.IsZero()
		if hasCrashed && p.SuccessorIsLarger {
			s.Recreates = model.NewPod(p.Name) // withholds the step unless the dry run succeeds
		}
		return s, true
	}
	return Step{}, false
}

// deleteOutdatedPod returns a step that deletes p instead of evicting it, because its member cannot serve clients
// anyway.
func deleteOutdatedPod(seen Observation, p Pod, detail string) Step {
	return Step{
		Action:    model.DeletePod{Pod: p, StatefulSet: seen.StatefulSet},
		Reason:    api.ReasonRollingUpdate,
		Operation: bootstrapOr(seen, api.OperationRollingUpdate),
		Event:     api.EventPodRolled,
		Message:   fmt.Sprintf("Pod %s has an outdated revision %s", p.Name, detail),
	}
}

// bootstrapOr returns the operation Bootstrap until the cluster has been initialized, and op after that.
func bootstrapOr(seen Observation, op api.OperationType) api.OperationType {
	if !seen.Persisted.Initialized {
		return api.OperationBootstrap
	}
	return op
}

// tooOld is the rule that leaves a cluster untouched if it is too old for this operator.
func tooOld(want Spec, seen Observation) (Step, bool) {
	why := model.TooOld(want, seen)
	return Step{
		Action:  model.None{},
		Reason:  api.ReasonUnsupportedUpgradePath,
		Stalled: api.ReasonUnsupportedUpgradePath,
		Refusal: why,
		Message: why,
	}, why != ""
}
