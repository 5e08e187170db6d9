//go:build integration

package integration

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// The simulated storage driver applies every VolumeAttributesClass except these two.
const (
	missingAttributes    = "missing"
	infeasibleAttributes = "infeasible"
)

// modifyVolume simulates the resizer for the VolumeAttributesClass of one bound claim.
func (w *simulation) modifyVolume(ctx context.Context, c *corev1.PersistentVolumeClaim) {
	class := ptr.Deref(c.Spec.VolumeAttributesClassName, "")

	// handled is the class that the driver has last applied or tried to apply.
	handled := ptr.Deref(c.Status.CurrentVolumeAttributesClassName, "")
	if status := c.Status.ModifyVolumeStatus; status != nil {
		handled = status.TargetVolumeAttributesClassName
	}
	if c.Status.Phase != corev1.ClaimBound || class == handled {
		return
	}

	next := c.DeepCopy()
	status := &next.Status
	status.Conditions = nil
	status.ModifyVolumeStatus = &corev1.ModifyVolumeStatus{TargetVolumeAttributesClassName: class}
	switch class {
	case missingAttributes:
		status.ModifyVolumeStatus.Status = corev1.PersistentVolumeClaimModifyVolumePending
	case infeasibleAttributes:
		status.ModifyVolumeStatus.Status = corev1.PersistentVolumeClaimModifyVolumeInfeasible
		status.Conditions = []corev1.PersistentVolumeClaimCondition{{
			Type:    corev1.PersistentVolumeClaimVolumeModifyVolumeError,
			Status:  corev1.ConditionTrue,
			Message: "too many IOPS for this size",
		}}
	default:
		status.ModifyVolumeStatus = nil
		status.CurrentVolumeAttributesClassName = &class
	}

	_ = w.api.Status().Update(ctx, next) // the next iteration retries
}

func attributesSpec(class string) string {
	return fmt.Sprintf("{replicas: 3, storage: {volumeAttributesClassName: %s}}", class)
}

// checkAttributes checks the VolumeAttributesClass of all volumes, and of the StatefulSet's claim template.
func (c *cluster) checkAttributes(t *testing.T, ofVolumes, ofTemplate string) {
	t.Helper()
	for _, claim := range c.claims(t) {
		if got := ptr.Deref(claim.Status.CurrentVolumeAttributesClassName, ""); got != ofVolumes {
			t.Errorf("%s has the class %q, want %q", claim.Name, got, ofVolumes)
		}
	}

	template := c.statefulSet(t).Spec.VolumeClaimTemplates[0]
	if got := ptr.Deref(template.Spec.VolumeAttributesClassName, ""); got != ofTemplate {
		t.Errorf("the claim template has the class %q, want %q", got, ofTemplate)
	}
}

// waitInvalidSpec waits until the cluster is Stalled with the reason InvalidSpec and a message that contains quote.
func (c *cluster) waitInvalidSpec(t *testing.T, quote string) {
	t.Helper()
	c.waitFor(t, "InvalidSpec: "+quote, func(r *api.RaftCluster) bool {
		stalled := condition(r, api.ConditionStalled)
		return stalled.Reason == api.ReasonInvalidSpec && strings.Contains(stalled.Message, quote)
	})
}

// This test sets, changes and removes storage.volumeAttributesClassName. No Pod is restarted for that, a replaced
// member keeps the class, and the status reports classes that the storage driver does not apply.
func TestVolumeAttributesClass(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.needKubernetes134(t, "VolumeAttributesClasses")
	c.runOperator(t)
	c.waitReady(t)
	pods := c.podUIDs(t)

	// A valid class reaches all volumes and the claim template.
	c.setSpec(t, attributesSpec("gold"))
	c.waitReady(t)
	c.checkAttributes(t, "gold", "gold")

	// Classes that the driver cannot apply are reported, and change nothing.
	c.setSpec(t, attributesSpec(missingAttributes))
	c.waitNotReady(t, api.ReasonModifyingVolumes, "modifyVolumeStatus is Pending")
	c.setSpec(t, attributesSpec(infeasibleAttributes))
	c.waitInvalidSpec(t, "too many IOPS for this size")
	c.checkAttributes(t, "gold", "gold")

	// Another valid class clears the problem. No Pod has been restarted so far.
	c.setSpec(t, attributesSpec("silver"))
	c.waitReady(t)
	c.checkAttributes(t, "silver", "silver")
	if now := c.podUIDs(t); !maps.Equal(now, pods) {
		t.Errorf("the Pods are %v, want %v", now, pods)
	}

	// The new volume of a replaced member gets the class too.
	lost := c.suite.sim.memberIDs(c.namespace)["demo-1"]
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-1"); err != nil {
		t.Fatal(err)
	}
	c.waitReplaced(t, "demo-1", lost)
	c.checkAttributes(t, "silver", "silver")

	// Removing the field changes only the template. Existing volumes keep their class.
	c.setSpec(t, "replicas: 3")
	c.waitReady(t)
	c.checkAttributes(t, "silver", "")
	c.checkStatusHistory(t)
}

// A policy drops the field from claims, as Kubernetes does without the feature gate. The cluster starts nevertheless,
// and the status reports that the class is not in effect.
func TestDroppedVolumeAttributesClass(t *testing.T) {
	c := newCluster(t, "")
	trial := &corev1.PersistentVolumeClaim{Spec: claimSpec()}
	trial.Spec.VolumeAttributesClassName = new("gold")
	c.installPolicy(t, "Mutating", "", "persistentvolumeclaims", `
  reinvocationPolicy: Never
  matchConditions: [{name: has-class, expression: has(object.spec.volumeAttributesClassName)}]
  mutations:
  - patchType: JSONPatch
    jsonPatch: {expression: '[JSONPatch{op: "remove", path: "/spec/volumeAttributesClassName"}]'}`,
		func(err error, o client.Object) bool {
			return err == nil && o.(*corev1.PersistentVolumeClaim).Spec.VolumeAttributesClassName == nil
		},
		trial)

	c.setSpec(t, attributesSpec("gold"))
	c.runOperator(t)
	r := c.waitNotReady(t, api.ReasonModifyingVolumes, "the API server did not store the class")
	if r.Status.VotingMembers != 3 {
		t.Errorf("VotingMembers = %d, want 3", r.Status.VotingMembers)
	}
	c.waitInvalidSpec(t, "feature gate VolumeAttributesClass")

	c.setSpec(t, "replicas: 3")
	c.waitReady(t)
	c.checkAttributes(t, "", "")
}
