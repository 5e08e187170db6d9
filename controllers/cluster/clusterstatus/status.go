package clusterstatus

import (
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file computes the status of a RaftCluster. In each reconcile, the operator compares the spec (want) with what it
// has observed (seen), and plans one Step: an action, a wait, or nothing to do. The step's Reason and Message are the
// default explanation in every condition. Step.Stalled is set if the user must intervene.
//
// The observation has two sources. Kubernetes provides the Pods. Each member that answers the operator provides a
// report (Pod.Report), and the leader's report also shows which members "keep up": they have responded to the leader
// recently, and have caught up. seen.Persisted is the status from the previous reconcile.

// Decisions holds what the rules have decided for one observation.
type Decisions struct {
	Step model.Step
	// Unpaused is the step that the rules would choose without spec.paused. It is nil unless the pause determines Step.
	Unpaused *model.Step
	// RequestedRestore is the plan for the request in spec.restoreInPlace, or nil if there is nothing to plan.
	RequestedRestore *api.RestoreInPlaceStatus
}

// Update updates status from the observation and the decisions that were made for it. It recomputes everything except
// the fields that are persisted between reconciles. generation is the generation of the observed spec.
func Update(
	status *api.RaftClusterStatus,
	generation int64,
	want model.Spec,
	seen model.Observation,
	decided Decisions,
	now time.Time,
) {
	step := decided.Step
	status.ObservedGeneration = generation
	countMembers(status, seen)
	leader, _ := seen.Leader()
	status.Leader = leader.Name

	before := status.Members
	status.Members = members(want, seen, before)
	if seen.QuorumLost(want) {
		setLastKnownStates(status.Members, before, seen)
	}

	status.Version = model.CommonVersion(seen)
	status.ClusterVersion = seen.ClusterVersion()
	status.Upgrade = model.UpgradeStatus(want, seen, now)
	status.Image, status.Rollout = Rollout(want, seen)
	status.DeferredImage = seen.DeferredImage(want)

	status.TLS = seen.TLS.Status
	status.Signing = seen.Signing
	if size := volumeSize(seen, want); !size.IsZero() { // keep the previous size while the StatefulSet is recreated
		status.VolumeSize = &size
	}
	if leader.Report != nil {
		status.DataSize = dataSize(leader.Report.StoreBytes)
	}

	status.Operation = Operation(want, seen, step, now)
	status.Migration = migrationStatus(want, seen, status.Migration)
	status.Standby = Standby(want, seen)
	describeRestore(want, status.Restore, seen.Job, step)
	status.RestoreInPlace = RestoreInPlace(want, seen, decided)
	describeRecovery(status.Recovery, step)
	backups := backupsInEffect(want, seen)
	describeArchive(status, generation, backups, seen, now)
	describeOwner(status, generation, backups, seen, now)

	conditions(status, generation, want, seen, decided, now)
	access := metav1.Condition{
		Type:               api.ConditionAccessControlled,
		ObservedGeneration: generation,
		LastTransitionTime: model.StatusTime(now),
	}
	access.Status, access.Reason, access.Message = accessControl(want, seen)
	meta.SetStatusCondition(&status.Conditions, access)

	shortenMessages(status)
	status.Reason = reasons(status.Conditions)
}

// countMembers sets the Pod and member counts in status.
func countMembers(status *api.RaftClusterStatus, seen model.Observation) {
	status.Replicas = int32(len(seen.Pods))
	status.ReadyReplicas = 0
	for _, p := range seen.Pods {
		if p.Ready && !p.Terminating {
			status.ReadyReplicas++
		}
	}

	counts := seen.Counts()
	status.UpdatedReplicas = seen.UpdatedPods()
	status.VotingMembers = counts.Voters
	status.Learners = counts.Learners

	status.FailureTolerance = nil
	if n := seen.Verdict().Survives; n != nil {
		status.FailureTolerance = new(int32(*n))
	}
}

// Operation computes status.operation for step. If the step continues the operation in the previous status, the start
// time is kept, and so is the time of the last progress unless there is new progress.
func Operation(want model.Spec, seen model.Observation, step model.Step, now time.Time) *api.Operation {
	if step.Operation == "" {
		return nil
	}

	at := model.StatusTime(now)
	op := &api.Operation{
		Type:             step.Operation,
		Step:             step.Kind(),
		Member:           step.Member(),
		StartingMembers:  model.StartingMembers(want, seen, step),
		StartTime:        at,
		LastProgressTime: at,
	}

	last := seen.Persisted.Operation
	if last == nil || last.Type != op.Type {
		return op
	}

	op.StartTime = last.StartTime
	if !seen.HasProgressed() {
		op.LastProgressTime = last.LastProgressTime
	}
	return op
}

// Rollout computes status.image and status.rollout. status.image changes, and status.rollout is removed, once the
// rollout is complete. A cluster that sets spec.image or is being deleted takes no turn, and so has no status.rollout.
func Rollout(want model.Spec, seen model.Observation) (string, *api.RolloutStatus) {
	switch {
	case seen.IsRolledOut(want):
		return seen.Image(want), nil
	case !want.FollowsOperator || want.Deleting:
		return seen.Persisted.Image, nil
	case want.Replicas == 0 && seen.Persisted.Rollout != nil && seen.AllMembersHealthy():
		// The cluster is about to hibernate. Stop blocking now, because once the Pods have stopped, nothing shows
		// whether the image has failed.
		return seen.Persisted.Image, &api.RolloutStatus{Image: seen.Persisted.Rollout.Image}
	}
	return seen.Persisted.Image, seen.Persisted.Rollout
}
