package kube

import (
	"context"
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// A restore in place and a recovery use the same protocol. The plugin writes a request into a field of the spec, and
// the operator answers with a plan. The plugin adds the hash of that plan to the request, and the operator begins.
const (
	restoreField  = "restoreInPlace"
	recoveryField = "recovery"
)

// request writes a request, and then works like await. It fails if another client changes the request meanwhile.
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

	written := c.Spec.DeepCopy() // with the defaults
	return c.await(ctx, progress, func() (done bool, _ error) {
		if equality.Semantic.DeepEqual(c.Spec.RestoreInPlace, written.RestoreInPlace) &&
			equality.Semantic.DeepEqual(c.Spec.Recovery, written.Recovery) {
			return check()
		}

		c.Spec = *written // the caller may remove its own request, but not that of the other client
		return false, fmt.Errorf("another client has changed spec.%s: if a GitOps tool reverts it, suspend the tool; "+
			"then check kubectl raft status -n %s %s, and try again", field, c.Namespace, c.Name)
	})
}

// setRequest replaces a field of the spec. A merge patch would keep the fields of an earlier request.
func (c Cluster) setRequest(ctx context.Context, field string, value any) error {
	if err := c.patchJSON(ctx, patchOperation{Op: "add", Path: "/spec/" + field, Value: value}); err != nil {
		return fmt.Errorf("set spec.%s of RaftCluster %s/%s: %w", field, c.Namespace, c.Name, err)
	}
	return nil
}

// removeRequest removes a field of the spec if it still has a value. It does so even if ctx has ended.
func (c Cluster) removeRequest(ctx context.Context, field string, value any) error {
	err := c.patchJSON(context.WithoutCancel(ctx),
		patchOperation{Op: "test", Path: "/spec/" + field, Value: value},
		patchOperation{Op: "remove", Path: "/spec/" + field},
	)
	if err != nil && !apierrors.IsInvalid(err) { // the API server reports a failed test as invalid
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

// patchJSON patches the RaftCluster unless it has been created again, and stores the result in c.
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
