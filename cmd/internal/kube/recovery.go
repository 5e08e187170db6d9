package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	api "raftsman.dev/api/v1beta1"
)

// This file is the client side of recovery from quorum loss. A recovery rebuilds the cluster from the data of one
// remaining member, the survivor, and abandons the other members. The operator does the work. The plugin only writes
// spec.recovery and watches the status, by calling these methods in order:
//
//  1. AwaitLostQuorum waits until the operator reports that the cluster is unavailable.
//  2. PlanRecovery writes spec.recovery. The operator answers with a plan in status.recovery, or rejects the request.
//  3. BeginRecovery confirms the plan by copying its hash into spec.recovery.confirm, which starts the recovery.
//  4. AwaitRecovery waits for the end of the recovery, and removes spec.recovery.
//
// All waiting is done by c.await, and by c.request, which first writes a spec field. Both poll the RaftCluster, and
// call a check function after each poll until it returns done or an error. Cluster embeds a pointer to the RaftCluster,
// and each poll overwrites that object. c.Spec and c.Status therefore change during these calls, although c is passed
// by value: the check function and the next step always see the newest state.

// errRecoveryRefused means that the operator rejected a recovery from one particular survivor.
var errRecoveryRefused = errors.New("the operator rejected the recovery")

// Survivors returns the members that still respond and have data after quorum loss. They are sorted with the most
// up-to-date log first, by the rule that elections use (Raft thesis §3.6.1).
func (c Cluster) Survivors() (survivors []api.MemberStatus) {
	for _, m := range c.Status.Members {
		answers := m.Role == api.RoleVoter || m.Role == api.RoleLearner
		if answers && m.LastKnownState != nil {
			survivors = append(survivors, m)
		}
	}

	slices.SortStableFunc(survivors, func(a, b api.MemberStatus) int {
		return cmp.Or(
			cmp.Compare(b.LastKnownState.LastTerm, a.LastKnownState.LastTerm),
			cmp.Compare(b.LastKnownState.LastIndex, a.LastKnownState.LastIndex),
		)
	})
	return survivors
}

// isReplaced reports whether m's Pod now runs a different member, for example on a new volume. The status lists such a
// Pod twice: once for the old member, which has RoleUnknown because it no longer answers, and once for the new member.
func (c Cluster) isReplaced(m api.MemberStatus) bool {
	replaces := func(other api.MemberStatus) bool { return other.Name == m.Name && other.Role != api.RoleUnknown }
	return m.Role == api.RoleUnknown && slices.ContainsFunc(c.Status.Members, replaces)
}

// AwaitLostQuorum waits until the operator reports that the cluster has no quorum. It keeps waiting while the operator
// does not know. It returns an error if the cluster has a quorum, or if the operator would not plan a recovery for
// another reason.
func (c Cluster) AwaitLostQuorum(ctx context.Context, progress func(string)) error {
	return c.await(ctx, progress, func() (done bool, _ error) {
		if err := c.recoverable(); err != nil {
			return false, err
		}
		knownToBeUnavailable := !c.MayServe()
		return knownToBeUnavailable, nil
	})
}

// recoverable returns an error if the operator would not start a recovery now. That is the case if the cluster has a
// quorum. It is also the case in the states that rule out an in-place restore too, which Restorable checks: the cluster
// is paused, hibernated or still being created, or a restore or recovery is already running.
func (c Cluster) recoverable() error {
	if c.is(api.ConditionAvailable) {
		return fmt.Errorf("the operator reports that %s has a quorum, and needs no recovery\n"+
			"If members have just failed, try again in a few seconds. See kubectl raft status -n %s %[1]s",
			c.Name, c.Namespace)
	}
	return c.Restorable()
}

// PlanRecovery requests a recovery plan for the best survivor that the operator accepts, and returns that survivor.
// Afterwards c.Status.Recovery holds the plan. No member is changed until BeginRecovery is called. The request stays in
// the spec, even after an error, so a caller that does not go on to BeginRecovery must call RemoveRecoveryRequest.
//
// If the operator rejects all survivors, the error is its rejection of the best one. Other errors come from the API
// server or from recoverable.
//
// acceptDataLoss permits a recovery that discards writes which may still exist, on the volume of a member that does not
// answer or in the backup archive.
func (c Cluster) PlanRecovery(
	ctx context.Context, acceptDataLoss bool, progress func(string),
) (api.MemberStatus, error) {
	// Forget any request that another client has left in the spec. This changes only our copy of the RaftCluster, and
	// keeps RemoveRecoveryRequest from removing a request that we have not written.
	c.Spec.Recovery = nil

	// Try each survivor in turn. The newest log may be on a damaged or full volume, which only the operator can detect.
	var refusal error
	for _, survivor := range c.Survivors() {
		err := c.planRecoveryFrom(ctx, survivor.Name, acceptDataLoss, progress)
		if !errors.Is(err, errRecoveryRefused) {
			return survivor, err
		}
		refusal = cmp.Or(refusal, err)
	}

	return api.MemberStatus{}, cmp.Or(refusal, fmt.Errorf("no member answers with its data\n"+
		"If the Pods cannot start, fix that first. If all volumes are lost, restore the backups: "+
		"kubectl raft restore -n %s %s", c.Namespace, c.Name))
}

// planRecoveryFrom requests a recovery that keeps the given survivor and abandons all other members, and waits for the
// operator's plan. The error matches errRecoveryRefused if the operator rejects the request.
func (c Cluster) planRecoveryFrom(
	ctx context.Context, survivor string, acceptDataLoss bool, progress func(string),
) error {
	request := api.RecoverySpec{
		ClusterID:      api.ID(c.Status.ClusterID),
		Survivor:       api.ObjectName(survivor),
		Abandon:        []api.ObjectName{},
		AcceptDataLoss: acceptDataLoss,
	}
	for _, m := range c.Status.Members {
		// A Pod with a new volume is listed twice, with its old and its new member ID.
		if name := api.ObjectName(m.Name); m.Name != survivor && !slices.Contains(request.Abandon, name) {
			request.Abandon = append(request.Abandon, name)
		}
	}

	return c.request(ctx, recoveryField, request, progress, func() (done bool, _ error) {
		progressing := c.condition(api.ConditionProgressing)
		if progressing.Reason == api.ReasonRecoveryRefused {
			return false, fmt.Errorf("%w: %s", errRecoveryRefused, c.Status.FullMessage(progressing))
		}

		if err := c.recoverable(); err != nil {
			return false, err
		}

		plan := c.Status.Recovery
		return plan != nil && plan.Phase == api.PhasePlanned && plan.Survivor == survivor, nil
	})
}

// BeginRecovery confirms the plan from PlanRecovery, and waits until the operator has started the recovery. It returns
// an error if the plan is no longer valid, or if an API request fails.
func (c Cluster) BeginRecovery(ctx context.Context, progress func(string)) error {
	request := *c.Spec.Recovery
	request.Confirm = c.Status.Recovery.Plan

	return c.request(ctx, recoveryField, request, progress, func() (done bool, _ error) {
		recovery := c.Status.Recovery
		if recovery != nil && recovery.Plan == request.Confirm {
			hasStarted := recovery.Phase != api.PhasePlanned
			return hasStarted, nil
		}
		// The operator has withdrawn or replaced the plan. Prefer a specific reason, such as a quorum that has
		// returned.
		return false, cmp.Or(c.recoverable(),
			errors.New("the state of the members has changed since the plan was made: run the command again"))
	})
}

// AwaitRecovery waits until the running recovery ends, removes the request from the spec, and then waits until the
// survivor serves clients. It returns an error if the recovery is canceled or requires manual intervention.
func (c Cluster) AwaitRecovery(ctx context.Context, progress func(string)) error {
	err := c.await(ctx, progress, func() (done bool, _ error) {
		recovery := c.Status.Recovery
		if recovery != nil && recovery.Phase == api.PhaseFailed {
			return false, errors.New(c.stalledMessage())
		}
		return !recovery.InProgress(), nil
	})
	if err != nil {
		return err // keep the request, because removing it could cancel the recovery
	}

	// The recovery is over: either it is complete, or the operator has canceled it. Remove the request in both cases.
	recovery := c.Status.Recovery
	if err := c.RemoveRecoveryRequest(ctx); err != nil {
		return err
	}
	if recovery == nil || recovery.Phase != api.PhaseComplete {
		return errors.New("the operator has canceled the recovery before it changed any data: a member has returned, " +
			"a node is not ready, the survivor's volume claim was deleted, or another client has changed spec.recovery")
	}

	return c.await(ctx, progress, func() (done bool, _ error) {
		serves := c.is(api.ConditionAvailable)
		if !serves && c.is(api.ConditionStalled) {
			return false, errors.New(c.stalledMessage())
		}
		return serves, nil
	})
}

// RemoveRecoveryRequest removes spec.recovery if it still equals c.Spec.Recovery, which means that no other client has
// changed it. It works even if ctx is done, and returns any API server error.
func (c Cluster) RemoveRecoveryRequest(ctx context.Context) error {
	if c.Spec.Recovery == nil {
		return nil
	}
	return c.removeRequest(ctx, recoveryField, c.Spec.Recovery)
}
