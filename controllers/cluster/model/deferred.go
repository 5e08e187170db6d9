package model

import (
	"fmt"
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// The planner returns only the first step that is needed. If the API server kept rejecting that step, or another
// controller kept reverting it, all later rules would be starved, including those that replace lost members. To prevent
// that, the reconciler defers a housekeeping step that is needed again soon after it was performed: it plans once more
// with an observation that pretends that the step has succeeded (AssumeDone), and retries the step later.

// DeferredStep is a housekeeping step that was performed recently, is needed again, and will be retried later.
type DeferredStep struct {
	Step Step
	// Refusal explains why the API server, or the operator itself, rejected the step. It is empty if the step succeeded
	// but another field manager has reverted it, or if the cache does not show the change yet. Permanent is true if
	// only the user can resolve the rejection.
	Refusal   string
	Permanent bool
	// ByQuota is true if a ResourceQuota caused the rejection.
	ByQuota bool
}

// Housekeeping reports whether s only updates Kubernetes objects or users, and disrupts no member. If such a step is
// rejected, or reverted by another field manager, it is deferred, so that it does not delay the replacement of lost
// members.
func (s Step) Housekeeping() bool {
	_, scales := s.Action.(ScaleStatefulSet)
	return s.RetryKey() != "" && !scales
}

// RetryKey identifies the change that s makes to objects or users, regardless of the step's reason. A step with the
// same key is repeated only after a delay. The key is empty for steps that may be repeated immediately.
//
// The steps that have a key are the housekeeping steps and ScaleStatefulSet. Scaling is delayed too, but the planner
// never pretends that it has succeeded.
func (s Step) RetryKey() string {
	switch a := s.Action.(type) {
	case ApplyObjects:
		var names []string
		for _, o := range a.Outdated {
			names = append(names, o.Kind+"/"+o.Name)
		}
		return fmt.Sprint(s.Kind(), a.Replicas, a.MinAvailable, names)
	case ScaleStatefulSet:
		return fmt.Sprint(s.Kind(), a.Replicas)
	case SetMinAvailable:
		return fmt.Sprint(s.Kind(), a.MinAvailable)
	case AnnotateClaim:
		return fmt.Sprint(s.Kind(), a.Claim.UID, a.MemberID)
	case SetAccess:
		key := fmt.Sprint(s.Kind(), a.Access.Enabled, admin.UsersDigest(a.Access.Users))
		if report := a.Pod.Report; report != nil && report.Standby != nil { // each leader of a standby needs the users
			key += fmt.Sprint(" in term ", report.Term)
		}
		return key
	case SetRole:
		return fmt.Sprint(s.Kind(), a.Leader.Report.Term, a.Request)
	case RequestMigration:
		return fmt.Sprint(s.Kind(), a.Pod.UID, a.Source.Digest())
	case SetClaimOwner:
		return fmt.Sprint(s.Kind(), a.Claim.UID)
	case ModifyClaim:
		return fmt.Sprint(s.Kind(), a.Claim.UID, a.AttributesClass)
	case CreateUpgradeBackup:
		return s.Kind()
	case CreateClaim:
		if !a.ForJob { // a Job cannot proceed without its claim
			return fmt.Sprint(s.Kind(), a.Member)
		}
	}
	return ""
}

// FindDeferred returns a step with an action of the same type that is waiting for its retry, if there is one.
func (o Observation) FindDeferred(action Action) (DeferredStep, bool) {
	kind := Step{Action: action}.Kind()
	return Find(o.Deferred, func(d DeferredStep) bool { return d.Step.Kind() == kind })
}

// AssumeDone returns a copy of the observation that looks as if the deferred step p had succeeded, and that lists p in
// Deferred.
func (o Observation) AssumeDone(p DeferredStep) Observation {
	o.Claims = slices.Clone(o.Claims)
	claim := func(uid string) *Claim {
		return &o.Claims[slices.IndexFunc(o.Claims, func(c Claim) bool { return c.UID == uid })]
	}

	switch a := p.Step.Action.(type) {
	case ApplyObjects:
		o.Outdated = nil
		// A nil MinAvailable means that there was no PodDisruptionBudget, so the step has created it.
		if o.MinAvailable == nil {
			o.MinAvailable = &a.MinAvailable
		}
	case SetMinAvailable:
		o.MinAvailable = &a.MinAvailable
	case AnnotateClaim:
		claim(a.Claim.UID).MemberID = a.MemberID
	case SetClaimOwner:
		claim(a.Claim.UID).WrongMetadata = false
	case ModifyClaim:
		attributes := &claim(a.Claim.UID).Attributes
		*attributes = VolumeAttributes{Requested: a.AttributesClass, Initial: attributes.Initial}
	case CreateUpgradeBackup:
		// The upgrade waits for the retry after a temporary error, and goes on without the backup after a rejection.
		o.UpgradeBackup = &UpgradeBackup{Generation: a.Generation, Failed: p.Permanent || p.ByQuota, Message: p.Refusal}
	case CreateClaim:
		// The operator creates a claim itself if the claim template lacks the metadata from the spec. Pretend that the
		// template is up to date, so that the StatefulSet creates the claim instead.
		set := *o.StatefulSet
		set.OtherClaimMetadata = false
		o.StatefulSet = &set
	}

	o.Deferred = append(slices.Clone(o.Deferred), p)
	return o
}

// AwaitRetry returns a step that waits for the retry of the deferred step.
func (d DeferredStep) AwaitRetry() Step {
	s := d.Step
	s.Action, s.Event = Wait{}, ""
	if d.Refusal != "" {
		s.Message = d.Refusal
	}
	if d.ByQuota {
		s.Reason = api.ReasonRequestRefused
	}
	if d.Permanent {
		s.Stalled, s.Refusal = api.ReasonInvalidSpec, d.Refusal
	}
	return s
}
