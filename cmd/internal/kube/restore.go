package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// Restorable returns why the operator would not begin a restore in place now; nil if it would.
func (c Cluster) Restorable() error {
	switch {
	case c.Status.RestoreInPlace.InProgress():
		return fmt.Errorf("%s is already being restored: see kubectl raft status, or set --cancel", c.Name)
	case c.Spec.Paused:
		return fmt.Errorf("%s is paused: run kubectl raft resume %[1]s first", c.Name)
	case c.DesiredReplicas() == 0:
		return fmt.Errorf("%s is hibernated: set its replicas first", c.Name)
	case c.Status.ClusterID == "":
		return fmt.Errorf("%s is still being created: a new cluster is restored with spec.bootstrap.restore", c.Name)
	}
	return nil
}

// MayServe reports whether the cluster serves clients, or the operator does not know.
func (c Cluster) MayServe() bool {
	return !meta.IsStatusConditionFalse(c.Status.Conditions, api.ConditionAvailable)
}

// NewestSurvivor returns the member with the highest revision among those that answer while there is no quorum. The
// name is empty if there is none.
func (c Cluster) NewestSurvivor() (name string, revision int64) {
	for _, m := range c.Status.Members {
		answers := m.Role == api.RoleVoter || m.Role == api.RoleLearner
		if answers && m.LastKnownState != nil && m.LastKnownState.Revision > revision {
			name, revision = m.Name, m.LastKnownState.Revision
		}
	}
	return name, revision
}

// BeginRestore requests a restore in place of the cluster that c has read, confirms its plan, and waits until it has
// begun. It then removes the request from the spec, as it does after a refusal: the operator no longer needs it. An
// error is the operator's refusal, or comes from the API server.
func (c Cluster) BeginRestore(ctx context.Context, to *api.RestoreOptions) (err error) {
	request := api.RestoreInPlaceSpec{ClusterID: api.ID(c.Status.ClusterID), RestoreOptions: *to}
	if err := c.setRestoreRequest(ctx, request); err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, c.setRestoreRequest(context.WithoutCancel(ctx), api.RestoreInPlaceSpec{}))
	}()

	written := c.Spec.RestoreInPlace.DeepCopy() // with the defaults
	return c.await(ctx, func(string) {}, func() (done bool, _ error) {
		restore := c.Status.RestoreInPlace
		switch {
		case restore != nil && restore.Plan == request.Confirm && restore.Request != nil:
			return true, nil
		case restore == nil || restore.Request != nil ||
			!equality.Semantic.DeepEqual(c.Spec.RestoreInPlace.RestoreOptions, written.RestoreOptions):
			return false, errors.New("another client has changed spec.restoreInPlace: if a GitOps tool reverts it, " +
				"suspend the tool; then check kubectl raft status, and try again")
		case restore.Phase == api.PhaseRefused:
			return false, fmt.Errorf("the operator refuses the restore, and nothing was changed: %s", restore.Message)
		case request.Confirm == restore.Plan:
			return false, nil
		}

		request.Confirm = restore.Plan
		return false, c.setRestoreRequest(ctx, request)
	})
}

// CancelRestore requests that the restore in progress is canceled. It returns an error if there is none that can be.
func (c Cluster) CancelRestore(ctx context.Context) error {
	restore := c.Status.RestoreInPlace
	switch {
	case !restore.Cancelable():
		return fmt.Errorf("%s has no restore that can be canceled: a finished one is undone by another restore", c.Name)
	case c.Spec.Paused:
		return fmt.Errorf("%s is paused: run kubectl raft resume %[1]s first", c.Name)
	}
	return c.setRestoreRequest(ctx, api.RestoreInPlaceSpec{Cancel: restore.Plan})
}

// AwaitRestore waits until the restore in progress has ended, and the cluster is ready. It calls progress with each new
// state. It returns an error if the operator needs a person.
func (c Cluster) AwaitRestore(ctx context.Context, progress func(string)) error {
	return c.await(ctx, progress, func() (done bool, _ error) {
		if c.is(api.ConditionStalled) {
			return false, errors.New(c.stalledMessage())
		}
		return c.is(api.ConditionReady), nil
	})
}

// setRestoreRequest replaces spec.restoreInPlace, or removes it if it is zero. A merge patch would keep the fields of
// an earlier request.
func (c Cluster) setRestoreRequest(ctx context.Context, r api.RestoreInPlaceSpec) error {
	const path = "/spec/restoreInPlace"
	operations := []map[string]any{
		{"op": "test", "path": "/metadata/uid", "value": c.UID},
		{"op": "add", "path": path, "value": r},
	}
	if r.ClusterID == "" && r.Cancel == "" {
		operations = append(operations, map[string]any{"op": "remove", "path": path})
	}

	patch, _ := json.Marshal(operations) // API types can always be encoded
	changed := &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: c.Name}}
	err := c.client.Objects.Patch(ctx, changed, client.RawPatch(types.JSONPatchType, patch), fieldOwner)
	if err != nil {
		return fmt.Errorf("set spec.restoreInPlace of RaftCluster %s/%s: %w", c.Namespace, c.Name, err)
	}
	*c.RaftCluster = *changed
	return nil
}
