package kube

import (
	"context"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"

	api "raftsman.dev/api/v1beta1"
)

// An in-place restore replaces the data of a running cluster with a backup. This file requests one from the operator:
//
//  1. The plugin writes a request to spec.restoreInPlace.
//  2. The operator rejects it, or publishes a hash of its plan in status.restoreInPlace.plan.
//  3. The plugin confirms the plan by copying the hash to the request's Confirm field.
//  4. The operator starts the restore, and sets status.restoreInPlace.request to show that.
//
// Cluster embeds a pointer to the RaftCluster. c.request and c.await poll the API server and overwrite that object, so
// c.Spec and c.Status change during these calls, although the receivers are values.

// Restorable returns an error if the cluster is in a state in which neither an in-place restore nor a recovery from
// quorum loss can start. If it returns nil, the operator may still reject the request for other reasons.
func (c Cluster) Restorable() error {
	switch {
	case c.Status.RestoreInPlace.InProgress():
		return fmt.Errorf("%s is already being restored: follow it with kubectl raft status -n %s %[1]s -w, "+
			"or stop it with kubectl raft restore -n %[2]s %[1]s --cancel", c.Name, c.Namespace)
	case c.Status.Recovery.InProgress():
		return fmt.Errorf("%s is being recovered: follow it with kubectl raft recover -n %s %[1]s", c.Name, c.Namespace)
	case c.Spec.Paused:
		return c.pausedError()
	case c.DesiredReplicas() == 0:
		return c.hibernatedError()
	case !meta.IsStatusConditionTrue(c.Status.Conditions, api.ConditionInitialized):
		return fmt.Errorf("%s is still being created: to restore into a new cluster, use spec.bootstrap.restore",
			c.Name)
	}
	return nil
}

func (c Cluster) hibernatedError() error {
	return fmt.Errorf("%s is hibernated: set its replicas first, "+
		"with kubectl scale raftcluster -n %s %[1]s --replicas=N", c.Name, c.Namespace)
}

func (c Cluster) pausedError() error {
	return fmt.Errorf("%s is paused: run kubectl raft resume -n %s %[1]s first", c.Name, c.Namespace)
}

// MayServe reports whether the cluster may be serving clients, that is, whether its Available condition is not False.
func (c Cluster) MayServe() bool {
	return !meta.IsStatusConditionFalse(c.Status.Conditions, api.ConditionAvailable)
}

// Archive returns the last known status of the backup archive, or the zero value if there is no archive. working
// reports whether writes are currently being archived.
func (c Cluster) Archive() (archive api.ArchiveStatus, working bool) {
	if c.Status.Archive == nil || !c.Archives() {
		return api.ArchiveStatus{}, false
	}

	// RestoreAmbiguous means that archiving works, but that a restore would have to specify which history to use.
	reason := c.condition(api.ConditionArchiving).Reason
	return *c.Status.Archive, reason == api.ReasonChangesArchived || reason == api.ReasonRestoreAmbiguous
}

// CheckRestore is a dry run: it asks the operator whether it would perform the in-place restore now, without changing
// any member. The error is either the operator's rejection or an API server error. request.ClusterID is ignored.
func (c Cluster) CheckRestore(ctx context.Context, request api.RestoreInPlaceSpec, progress func(string)) error {
	err := c.planRestore(ctx, request, progress)
	return errors.Join(err, c.removeRestoreRequest(ctx))
}

// BeginRestore requests an in-place restore, confirms the operator's plan, and waits until the restore has started.
// Whether it succeeds or fails, it then removes the request from the spec, because the operator no longer needs it. The
// error is either the operator's rejection or an API server error.
func (c Cluster) BeginRestore(ctx context.Context, request api.RestoreInPlaceSpec, progress func(string)) (err error) {
	defer func() { err = errors.Join(err, c.removeRestoreRequest(ctx)) }()

	if err := c.planRestore(ctx, request, progress); err != nil {
		return err
	}

	// planRestore has refreshed c, so the spec now holds the request, and the status holds the plan.
	request = c.Spec.RestoreInPlace
	request.Confirm = c.Status.RestoreInPlace.Plan
	return c.request(ctx, restoreField, request, progress, func() (done bool, _ error) {
		restore := c.Status.RestoreInPlace
		switch {
		case restore == nil || restore.Plan != request.Confirm:
			return false, ErrOtherRestore
		// The operator has started the confirmed restore.
		case restore.Request != nil:
			return true, nil
		}
		return false, c.checkRestorePlan()
	})
}

// ErrOtherRestore means that another restore or a recovery has changed the cluster since c was read, so the user's
// decision to restore may no longer apply.
var ErrOtherRestore = errors.New("another restore or a recovery has started in the meantime")

// planRestore writes an unconfirmed request, and waits for the operator's plan.
func (c Cluster) planRestore(ctx context.Context, request api.RestoreInPlaceSpec, progress func(string)) error {
	// Forget any request that was already in the spec. Otherwise, if the write below fails, removeRestoreRequest would
	// remove another client's request.
	c.Spec.RestoreInPlace = api.RestoreInPlaceSpec{}

	request.ClusterID = api.ID(c.Status.ClusterID)
	return c.request(ctx, restoreField, request, progress, func() (done bool, _ error) {
		return true, c.checkRestorePlan()
	})
}

// checkRestorePlan returns an error unless the status contains a plan that is waiting for confirmation. If the status
// has a Request, it describes a restore that has already started.
func (c Cluster) checkRestorePlan() error {
	restore := c.Status.RestoreInPlace
	switch {
	case restore == nil || restore.Request != nil:
		return ErrOtherRestore
	case restore.Phase == api.PhaseRefused:
		return fmt.Errorf("the operator rejected the restore: %s", restore.Message)
	}
	return nil
}

// removeRestoreRequest removes the request that planRestore has written from the spec. Such a request always has a
// ClusterID.
func (c Cluster) removeRestoreRequest(ctx context.Context) error {
	if c.Spec.RestoreInPlace.ClusterID == "" {
		return nil
	}
	return c.removeRequest(ctx, restoreField, c.Spec.RestoreInPlace)
}

// CancelRestore asks the operator to cancel the running restore. It returns an error if no restore can be canceled.
func (c Cluster) CancelRestore(ctx context.Context) error {
	restore := c.Status.RestoreInPlace
	switch {
	case !restore.Cancelable():
		return fmt.Errorf("%s has no restore that can be canceled: to undo a completed restore, run another restore",
			c.Name)
	case c.Spec.Paused:
		return c.pausedError()
	}
	return c.setRequest(ctx, restoreField, api.RestoreInPlaceSpec{Cancel: restore.Plan})
}

// AwaitMembers waits until the cluster is ready after a restore or a recovery, and calls progress for each phase.
// If the cluster is available and has resumed a rolling update or a volume modification, AwaitMembers returns
// early with ready set to false, because those operations may never finish. It returns an error if manual intervention
// is required.
func (c Cluster) AwaitMembers(ctx context.Context, progress func(string)) (ready bool, err error) {
	err = c.awaitInPhases(ctx, &phaseLog{print: progress, phase: c.restorePhase}, func() (done bool, _ error) {
		if c.is(api.ConditionStalled) {
			return false, errors.New(c.stalledMessage())
		}

		ready = c.is(api.ConditionReady)
		operation := c.Status.Operation.Name()
		resumed := operation == api.OperationRollingUpdate || operation == api.OperationModifyVolumes
		return ready || (resumed && c.is(api.ConditionAvailable)), nil
	})
	return ready, err
}
