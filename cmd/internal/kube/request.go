package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// In-place restore and recovery use the same protocol with the operator:
//  1. The plugin writes a request to one of these spec fields.
//  2. The operator publishes a plan in the status.
//  3. The plugin confirms the plan by adding its hash to the request.
//  4. The operator starts the operation.
const (
	restoreField  = "restoreInPlace"
	recoveryField = "recovery"
)

// operatorDelay is the shortest wait for the operator that is reported to the user.
const operatorDelay = 3 * time.Second

// request writes value to a spec field, and then waits like await. It fails if another client changes the request in
// the meantime.
//
// Cluster embeds a pointer to the RaftCluster, and patchJSON and await overwrite the object behind that pointer.
// Although the receivers in this file are values, c.Spec and c.Status therefore show the latest state, also to the
// caller.
func (c Cluster) request(
	ctx context.Context,
	field string,
	value any,
	progress func(string),
	check func() (done bool, _ error),
) error {
	if err := c.setRequest(ctx, field, value); err != nil {
		return err
	}

	written := c.Spec.DeepCopy() // includes the defaults that the API server applied
	return c.await(ctx, progress, func() (done bool, _ error) {
		if equality.Semantic.DeepEqual(c.Spec.RestoreInPlace, written.RestoreInPlace) &&
			equality.Semantic.DeepEqual(c.Spec.Recovery, written.Recovery) {
			return check()
		}

		c.Spec = *written // so that the caller's cleanup does not remove the other client's request
		return false, fmt.Errorf("another client has changed spec.%s: if a GitOps tool reverts it, suspend the tool; "+
			"then check kubectl raft status -n %s %s, and try again", field, c.Namespace, c.Name)
	})
}

// setRequest replaces a spec field. It uses a JSON patch, because a merge patch would keep parts of an earlier request.
func (c Cluster) setRequest(ctx context.Context, field string, value any) error {
	if err := c.patchJSON(ctx, patchOperation{Op: "add", Path: "/spec/" + field, Value: value}); err != nil {
		return fmt.Errorf("set spec.%s of RaftCluster %s/%s: %w", field, c.Namespace, c.Name, err)
	}
	return nil
}

// removeRequest removes a spec field if the field still equals value. It works even if ctx is done.
func (c Cluster) removeRequest(ctx context.Context, field string, value any) error {
	err := c.patchJSON(context.WithoutCancel(ctx),
		patchOperation{Op: "test", Path: "/spec/" + field, Value: value},
		patchOperation{Op: "remove", Path: "/spec/" + field},
	)
	if err != nil && !apierrors.IsInvalid(err) { // the API server reports a failed "test" operation as Invalid
		return fmt.Errorf("remove spec.%s of RaftCluster %s/%s: %w", field, c.Namespace, c.Name, err)
	}
	return nil
}

// patchOperation is an operation of a JSON patch (RFC 6902).
type patchOperation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value,omitempty"`
}

// patchJSON applies a JSON patch to the RaftCluster and stores the result in c. It fails if the RaftCluster has been
// deleted and recreated since it was read.
func (c Cluster) patchJSON(ctx context.Context, operations ...patchOperation) error {
	isSame := patchOperation{Op: "test", Path: "/metadata/uid", Value: c.UID}
	patch, _ := json.Marshal(append(operations, isSame)) // API types can always be encoded

	changed := &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: c.Name}}
	err := c.client.Objects.Patch(ctx, changed, client.RawPatch(types.JSONPatchType, patch), fieldOwner)
	if err == nil {
		*c.RaftCluster = *changed
	}
	return err
}

// is reports whether the condition of the given type is True for the current generation of the spec.
func (c Cluster) is(kind string) bool {
	condition := meta.FindStatusCondition(c.Status.Conditions, kind)
	return condition != nil && condition.Status == metav1.ConditionTrue && condition.ObservedGeneration == c.Generation
}

// stalledMessage returns the full message of the Stalled condition, which must be present.
func (c Cluster) stalledMessage() string {
	return c.Status.FullMessage(c.condition(api.ConditionStalled))
}

// await polls the RaftCluster into c until check reports done or fails. It calls check only once the operator has
// observed the current spec, and calls progress whenever the message of the Progressing condition changes. It keeps
// polling while the API server is unreachable.
func (c Cluster) await(ctx context.Context, progress func(string), check func() (done bool, _ error)) error {
	return c.awaitInPhases(ctx, &phaseLog{print: progress, phase: func() string { return "" }}, check)
}

// awaitInPhases is like await, but passes the messages through log.
func (c Cluster) awaitInPhases(ctx context.Context, log *phaseLog, check func() (done bool, _ error)) error {
	const interval = 500 * time.Millisecond
	began := time.Now()

	// The callback checks ctx itself, to return a clearer error than "context canceled".
	return wait.PollUntilContextCancel(context.WithoutCancel(ctx), interval, true, func(context.Context) (bool, error) {
		state, read := "waiting for the operator", &api.RaftCluster{}
		err := c.client.Objects.Get(ctx, c.key(c.Name), read)
		refused := apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err)

		switch {
		case ctx.Err() != nil:
			return false, errors.New("the command was interrupted")
		case refused:
			return false, fmt.Errorf("read RaftCluster %s: %w", c.Name, err)
		// Any other error may be temporary. Show it as progress, and keep polling.
		case err != nil:
			state = err.Error()
		// The operator has observed the current spec, so the status is up to date.
		case read.Status.ObservedGeneration == read.Generation:
			*c.RaftCluster = *read
			if done, err := check(); done || err != nil {
				return done, err
			}
			if now := meta.FindStatusCondition(c.Status.Conditions, api.ConditionProgressing); now != nil {
				state = c.Status.FullMessage(*now)
			}
		// The operator has not observed the spec yet. After operatorDelay, report the initial value of state.
		case time.Since(began) < operatorDelay:
			return false, nil
		}

		log.report(state, time.Now())
		return false, nil
	})
}
