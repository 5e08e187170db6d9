//go:build integration

package integration

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// The values for the owned argument of checkClaimOwner and waitProtectedClaims.
const (
	ownedByCluster = true
	withoutOwner   = false
)

// checkClaimOwner returns an error if something could delete the claim by mistake. Argo CD prunes objects that carry
// its application's instance label and have no owner, and the garbage collector deletes objects that have lost all
// their owners. owned specifies whether the RaftCluster must own the claim.
func checkClaimOwner(claim corev1.PersistentVolumeClaim, owned bool) error {
	if _, ok := claim.Labels[api.LabelInstance]; ok {
		return fmt.Errorf("labels of %s = %v, want no %s", claim.Name, claim.Labels, api.LabelInstance)
	}

	owners := claim.OwnerReferences
	isOwnedByCluster := len(owners) == 1 && owners[0].Kind == api.Kind
	if (owned && !isOwnedByCluster) || (!owned && len(owners) > 0) {
		return fmt.Errorf("owners of %s = %v, want the RaftCluster: %t, and no other",
			claim.Name, claim.OwnerReferences, owned)
	}
	return nil
}

// waitProtectedClaims waits until the cluster has n claims that all pass checkClaimOwner. It returns their UIDs by
// name.
func (c *cluster) waitProtectedClaims(t *testing.T, n int, owned bool) map[string]types.UID {
	t.Helper()
	uids := map[string]types.UID{}

	err := wait(t.Context(), waitLimit, "safe claims", func() error {
		clear(uids)
		var problems []error
		for _, claim := range c.claims(t) {
			uids[claim.Name] = claim.UID
			problems = append(problems, checkClaimOwner(claim, owned))
		}
		if len(uids) != n {
			problems = append(problems, fmt.Errorf("%d claims, want %d", len(uids), n))
		}
		return errors.Join(problems...)
	})
	if err != nil {
		t.Fatal(err)
	}

	return uids
}

// This test deletes the StatefulSet of a cluster with whenDeleted: Delete. The cluster comes back with its data. After
// a change to Retain, the RaftCluster no longer owns the claims.
func TestOnlyTheRaftClusterDeletesData(t *testing.T) {
	c := newCluster(t, "{replicas: 3, storage: {retention: {whenDeleted: Delete}}}")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	claims, originalIDs := c.waitProtectedClaims(t, 3, ownedByCluster), c.suite.sim.memberIDs(c.namespace)

	// Deleting the StatefulSet must not delete the claims.
	set := c.statefulSet(t).UID
	c.kubectl(t, "delete", "statefulset/demo")
	c.waitFor(t, "another StatefulSet", func(*api.RaftCluster) bool {
		return c.statefulSet(t).UID != set && c.statefulSet(t).UID != ""
	})
	c.waitFor(t, "the same cluster with the same members", func(r *api.RaftCluster) bool {
		return r.Status.ReadyReplicas == 3 && r.Status.ClusterID == id &&
			maps.Equal(c.suite.sim.memberIDs(c.namespace), originalIDs)
	})
	if now := c.waitProtectedClaims(t, 3, ownedByCluster); !maps.Equal(now, claims) {
		t.Errorf("claim UIDs = %v, want the unchanged %v", now, claims)
	}

	c.setSpec(t, "{replicas: 3, storage: {retention: {whenDeleted: Retain}}}")

	c.waitProtectedClaims(t, 3, withoutOwner)
}

// The members use claims that were created in advance, for example from snapshots, and a claim that has lost its label.
func TestExistingClaimsAreAdopted(t *testing.T) {
	c := newCluster(t, "")
	for i := range 3 {
		claim := &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: fmt.Sprintf("data-demo-%d", i)},
			Spec:       claimSpec(),
		}
		c.create(t, claim)
	}

	c.setSpec(t, "{replicas: 3, storage: {retention: {whenDeleted: Delete}}}")

	c.runOperator(t)
	c.waitReady(t)
	c.waitProtectedClaims(t, 3, ownedByCluster)

	// Remove the cluster label from one claim. A volume expansion must still reach that claim.
	c.kubectl(t, "label", "pvc/data-demo-1", "raftsman.dev/cluster-")
	c.setSpec(t, "{replicas: 3, storage: {size: 2Gi, retention: {whenDeleted: Delete}}}")

	c.waitReady(t)
	c.waitProtectedClaims(t, 3, ownedByCluster)
	for _, claim := range c.claims(t) {
		if size := claim.Spec.Resources.Requests.Storage().String(); size != "2Gi" {
			t.Errorf("%s has %s, want 2Gi", claim.Name, size)
		}
	}
}

// claimSpec returns the spec of a claim for 1 GiB.
func claimSpec() corev1.PersistentVolumeClaimSpec {
	return corev1.PersistentVolumeClaimSpec{
		AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		Resources: corev1.VolumeResourceRequirements{
			Requests: corev1.ResourceList{corev1.ResourceStorage: quantity.MustParse("1Gi")},
		},
	}
}

// A policy adds the instance label, which the operator removes, to every claim. The cluster still becomes Ready, the
// status reports the label, and an annotation keeps Argo CD from pruning the claim.
func TestPolicyLabelsClaims(t *testing.T) {
	c := newCluster(t, "")
	// installPolicy takes the rest of the policy's spec. It then creates the last argument in dry runs until the
	// function confirms that the policy is in force.
	c.installPolicy(t, "Mutating", "", "persistentvolumeclaims", `
  reinvocationPolicy: Never
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >
        (has(object.metadata.labels) ? [] : [JSONPatch{op: "add", path: "/metadata/labels", value: {}}]) +
        [JSONPatch{op: "add", path: "/metadata/labels/app.kubernetes.io~1instance", value: "team-a"}]`,
		func(err error, o client.Object) bool {
			return err == nil && o.GetLabels()[api.LabelInstance] == "team-a"
		},
		&corev1.PersistentVolumeClaim{Spec: claimSpec()})

	c.setSpec(t, "{replicas: 1}")

	c.runOperator(t)
	message := condition(c.waitReady(t), api.ConditionReady).Message
	checkContains(t, "Ready message", message, "app.kubernetes.io/instance of PersistentVolumeClaim data-demo-0")

	options := c.kubectl(t, "get", "pvc/data-demo-0", "-o", "jsonpath={.metadata.annotations}")
	checkContains(t, "annotations of the claim", options, "Prune=false,Delete=false")

	// The operator must not keep fighting the policy: once the RaftCluster is quiet, it is not written again.
	c.checkNotWrittenFor(t, 4*time.Second, c.waitQuiet(t).ResourceVersion)
}
