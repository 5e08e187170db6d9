package plan

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file has the rules that maintain and expand the members' claims (PersistentVolumeClaims). A rule compares the
// spec (want) with the observed state (seen), and returns a step and true if it applies. The planner tries the rules in
// a fixed order, and the first one that applies wins.
//
// An expansion involves three sizes: the Size that a claim requests, the Capacity that its volume has, and the size in
// the StatefulSet's claim template. For example, from 1Gi to 2Gi:
//
//	rule                  effect                                       Size   Capacity   template
//	expandVolumes         raises the request of each claim             2Gi    1Gi        1Gi
//	awaitExpansion        waits for the storage driver                 2Gi    2Gi        1Gi
//	recreateStatefulSet   deletes the StatefulSet, but not its Pods    2Gi    2Gi        -
//	finishExpansion       reports that the StatefulSet is recreated    2Gi    2Gi        2Gi
//
// The StatefulSet must be recreated because its claim template is immutable.
//
// A Foreign claim existed before the cluster, and may belong to another program, so it is never changed. A step's
// Operation appears in the status. bootstrapOr replaces it with Bootstrap while the cluster is being created.

// setClaimOwners is the rule that corrects the owner references and labels of claims, so that nothing deletes a claim
// by mistake. It comes before any other change to a claim.
func setClaimOwners(_ Spec, seen Observation) (Step, bool) {
	for _, c := range seen.Claims {
		if c.WrongMetadata && !c.Terminating && !c.Foreign {
			return Step{
				Action:    model.SetClaimOwner{Claim: c},
				Reason:    api.ReasonApplyingObjects,
				Operation: bootstrapOr(seen, seen.Persisted.Operation.Name()),
				Message: fmt.Sprintf("setting owner and labels of volume claim %s as storage.retention requires",
					c.Name),
			}, true
		}
	}
	return Step{}, false
}

// createClaims is the rule that creates a missing claim before the StatefulSet controller does. It applies only while
// the immutable claim template still has the labels and annotations of an earlier spec, because an admission policy
// that requires a newer label would reject claims from that template. If the controller wins the race, setClaimOwners
// corrects the claim.
func createClaims(want Spec, seen Observation) (Step, bool) {
	set := seen.StatefulSet
	if !set.OtherClaimMetadata || !providesClass(seen) {
		return Step{}, false
	}

	for n := range set.Replicas {
		name := want.Pod(n)
		_, hasPod := seen.Pod(name)
		if _, hasClaim := seen.Claim(name); hasClaim || hasPod {
			continue
		}
		return Step{
			Action:    model.CreateClaim{Member: name, Size: set.Storage},
			Reason:    api.ReasonApplyingObjects,
			Operation: bootstrapOr(seen, seen.Persisted.Operation.Name()),
			Message:   fmt.Sprintf("creating the volume claim of %s with the labels and annotations of the spec", name),
		}, true
	}
	return Step{}, false
}

// rejectedExpansion returns the first claim in use for which the API server rejects the desired size.
func rejectedExpansion(seen Observation, want Spec) (Claim, bool) {
	return model.Find(seen.ClaimsInUse(want), func(c Claim) bool { return c.Refusal != "" })
}

// expandVolumes is the rule that raises the requested size of the claims, one claim per step. If the API server rejects
// the size for one claim (Claim.Refusal), no claim is expanded. The exception is a claim that a StorageClass change is
// about to replace anyway.
//
// The rule does not wait for the volumes to grow, so that lost members can be replaced in the meantime. It needs no
// quorum, because a full disk may be the cause of an outage.
func expandVolumes(want Spec, seen Observation) (Step, bool) {
	staysSmall := func(c Claim) bool { return c.Refusal != "" && !want.ChangesClassOf(c) }
	if slices.ContainsFunc(seen.ClaimsInUse(want), staysSmall) {
		return Step{}, false
	}

	for _, c := range seen.Claims {
		if seen.Enlarges(want, c) && c.Refusal == "" {
			return Step{
				Action:    model.ExpandClaim{Claim: c, Size: want.Storage},
				Reason:    api.ReasonExpandingVolumes,
				Operation: bootstrapOr(seen, api.OperationExpandVolumes),
				Message: fmt.Sprintf("expanding volume %s from %s to %s",
					c.Name, c.Size.String(), want.Storage.String()),
			}, true
		}
	}
	return Step{}, false
}

// recreateStatefulSet is the rule that recreates the StatefulSet after all volumes have been expanded, because the
// volume size in its template is immutable. The Pods keep running, and the new StatefulSet adopts them.
func recreateStatefulSet(want Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	set := seen.StatefulSet
	tooSmall := !set.Terminating && set.Storage.Cmp(want.Storage) < 0
	// The new StatefulSet takes its whole template from the spec. The rest of the spec must therefore be acceptable,
	// and a pending change of the VolumeAttributesClass must have reached all volumes.
	if !seen.Persisted.Initialized || !tooSmall || !canApplyStatefulSet(seen, want) || awaitsAttributes(seen, want) {
		return Step{}, false
	}

	// Every Pod must have a claim, and every claim must have grown. A pending resize of the file system counts as
	// grown, because the volume itself has the new size.
	used := seen.ClaimsInUse(want)
	if len(used) < int(set.Replicas) {
		return Step{}, false
	}
	for _, c := range used {
		expanded := c.Capacity.Cmp(want.Storage) >= 0 || c.FileSystemResizePending
		if c.Size.Cmp(want.Storage) < 0 || !expanded {
			return Step{}, false
		}
	}

	return Step{
		Action:    model.RecreateStatefulSet{StatefulSet: seen.StatefulSet},
		Recreates: model.Recreation{StatefulSet: true},
		Reason:    api.ReasonExpandingVolumes,
		Operation: api.OperationExpandVolumes,
		Message: fmt.Sprintf(
			"all volumes have been expanded to %s: recreating the StatefulSet without restarting its Pods",
			want.Storage.String()),
	}, true
}

// canApplyStatefulSet reports whether a StatefulSet built from the spec could replace the existing StatefulSet. While
// the spec's version, its StorageClass or one of its objects is rejected, only the existing StatefulSet has a usable
// template.
func canApplyStatefulSet(seen Observation, want Spec) bool {
	hasProblem := seen.ClassProblem != "" || want.TemplateProblem != ""
	return !objectsRejected(seen) && !hasProblem && model.UnsupportedUpgrade(want, want.Version, seen) == ""
}

// objectsRejected reports whether the last attempt to apply the objects was rejected.
func objectsRejected(seen Observation) bool {
	return slices.ContainsFunc(seen.Deferred, func(d model.DeferredStep) bool {
		_, applies := d.Step.Action.(model.ApplyObjects)
		return applies && d.Refusal != ""
	})
}

// appliedStorage returns the volume size with which the StatefulSet is applied. An existing StatefulSet keeps its size,
// which is immutable.
func appliedStorage(want Spec, seen Observation) resource.Quantity {
	if seen.StatefulSet != nil {
		return seen.StatefulSet.Storage
	}
	return templateSize(seen, want)
}

// finishExpansion reports the ApplyObjects step s as the end of a volume expansion, if s recreates the StatefulSet that
// recreateStatefulSet has deleted. Otherwise it returns s unchanged.
func finishExpansion(want Spec, seen Observation, s Step) Step {
	if seen.StatefulSet == nil && seen.Persisted.Operation.Name() == api.OperationExpandVolumes {
		s.Operation = api.OperationExpandVolumes
		s.Reason = api.ReasonExpandingVolumes
		s.Event = api.EventVolumeExpanded
		size := appliedStorage(want, seen)
		s.Message = fmt.Sprintf("all volumes have been expanded to %s: the new StatefulSet adopts the existing Pods",
			size.String())
	}
	return s
}

// awaitExpansion is the last rule. It waits for volumes that are being expanded, or tells the user what to do if they
// cannot be expanded.
func awaitExpansion(want Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	if c, refused := rejectedExpansion(seen, want); refused {
		return expansionRefusedStep(want, c), true
	}

	expanding := slices.DeleteFunc(seen.ClaimsInUse(want), func(c Claim) bool {
		return !c.Bound || c.Size.Cmp(want.Storage) < 0 || c.Capacity.Cmp(want.Storage) >= 0
	})
	if c, rejected := model.Find(expanding, func(c Claim) bool { return c.Expansion.Infeasible }); rejected {
		return expansionInfeasibleStep(want, c), true
	}

	s := Step{Action: model.Wait{}, Reason: api.ReasonExpandingVolumes, Operation: api.OperationExpandVolumes}
	if c, failed := model.Find(expanding, func(c Claim) bool { return c.Expansion.Error != "" }); failed {
		return s.Wait("the expansion of volume %s to %s has failed, and Kubernetes is retrying: %s",
			c.Name, want.Storage.String(), c.Expansion.Error)
	}
	if len(expanding) > 0 {
		c := expanding[0]
		if c.FileSystemResizePending {
			return s.Wait("volume %s has been expanded to %s, but its file system has not: "+
				"if this does not change, restart Pod %s", c.Name, want.Storage.String(), c.Pod)
		}
		return s.Wait("waiting for the expansion of volume %s to %s", c.Name, want.Storage.String())
	}

	// No volume is growing any more. The rest depends on the StatefulSet.
	set := seen.StatefulSet
	if awaitsAttributes(seen, want) && !set.Terminating {
		// Its recreation waits for a change of the VolumeAttributesClass, which checkVolumeAttributes reports.
		return Step{}, false
	}

	s.Message = "waiting for the deletion of the old StatefulSet before recreating it; its Pods keep running"
	templateTooSmall := set.Storage.Cmp(want.Storage) < 0
	if templateTooSmall {
		return s, true
	}

	// No expansion is in progress. Wait only if the StatefulSet is being deleted for some other reason.
	s.Reason, s.Operation = api.ReasonApplyingObjects, ""
	return s, set.Terminating
}

// expansionRefusedStep returns the step that reports why the API server rejects the expansion of claim c.
func expansionRefusedStep(want Spec, c Claim) Step {
	remedy := "set allowVolumeExpansion: true in its StorageClass if the driver supports it"
	if c.RefusedByQuota {
		remedy = "raise the quota for all volumes"
	}
	return cannotExpandStep(want, c.Name, c.Size, remedy, c.Refusal)
}

// expansionInfeasibleStep returns the step that reports why the storage driver rejects the expansion of claim c.
func expansionInfeasibleStep(want Spec, c Claim) Step {
	cause := "the storage driver rejects the size" + model.WithReason(c.Expansion.Error)
	return cannotExpandStep(want, c.Name, c.Capacity, "remove the cause in the storage system", cause)
}

// cannotExpandStep returns the step that tells the user why a volume keeps the size has, and what to do about it.
func cannotExpandStep(want Spec, name string, has resource.Quantity, remedy, cause string) Step {
	revert := fmt.Sprintf("set storage.size to %s again", has.String())
	if !want.MaxStorage.IsZero() {
		revert = fmt.Sprintf("set storage.size and storage.maxSize to %s", has.String())
	}

	return Step{
		Action:  model.None{},
		Reason:  api.ReasonVolumeExpansionRefused,
		Stalled: api.ReasonVolumeExpansionRefused,
		Message: fmt.Sprintf("volume %s stays at %s, because it cannot be expanded to %s: %s, or %s (%s)",
			name, has.String(), want.Storage.String(), remedy, revert, cause),
	}
}

// templateSize returns the volume size for the claim template of a new StatefulSet. A new member's volume must hold the
// other members' data, even if their volumes have grown beyond the size in the spec.
//
// The operator recreates a StatefulSet whose template size is below want.Storage or above templateSize. That cannot
// loop, because the result lies in this range, and stays the same when the StatefulSet is recreated.
func templateSize(seen Observation, want Spec) resource.Quantity {
	size := want.Storage
	for _, c := range seen.Claims {
		if seen.MayHoldData(c) { // including a member that is about to leave, which may have the only copy
			size = model.Larger(size, c.Size)
		}
	}
	return size
}
