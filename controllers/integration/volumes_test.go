//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// createStorageClasses creates a default StorageClass that allows volume expansion and one that does not.
func (s *suite) createStorageClasses(ctx context.Context) error {
	yes, no := true, false
	return errors.Join(
		s.api.Create(ctx, &storagev1.StorageClass{
			ObjectMeta: metav1.ObjectMeta{
				Name:        "elastic",
				Annotations: map[string]string{"storageclass.kubernetes.io/is-default-class": "true"},
			},
			Provisioner:          "raftsman.dev/test",
			AllowVolumeExpansion: &yes,
		}),
		s.api.Create(ctx, &storagev1.StorageClass{
			ObjectMeta:           metav1.ObjectMeta{Name: "fixed-size"},
			Provisioner:          "raftsman.dev/test",
			AllowVolumeExpansion: &no,
		}))
}

// provisionVolume simulates the provisioner and the resizer for one claim. The claim is bound at once, and expanded a
// little later. A claim with a condition is left to the test that has set the condition.
func (w *simulation) provisionVolume(ctx context.Context, c *corev1.PersistentVolumeClaim) {
	size := c.Spec.Resources.Requests[corev1.ResourceStorage]
	has := c.Status.Capacity[corev1.ResourceStorage]
	w.mu.Lock()
	isDue := c.Status.Phase != corev1.ClaimBound || w.rng.IntN(4) == 0
	w.mu.Unlock()
	if c.DeletionTimestamp != nil || has.Cmp(size) >= 0 || !isDue || len(c.Status.Conditions) > 0 {
		return
	}

	next := c.DeepCopy()
	next.Status = corev1.PersistentVolumeClaimStatus{
		Phase:       corev1.ClaimBound,
		AccessModes: c.Spec.AccessModes,
		Capacity:    corev1.ResourceList{corev1.ResourceStorage: size},
	}

	_ = w.api.Status().Update(ctx, next) // the next iteration retries
}

// templateVolumeSize returns the volume size in the StatefulSet's template.
func (c *cluster) templateVolumeSize(t *testing.T) string {
	t.Helper()
	set := c.statefulSet(t)
	if len(set.Spec.VolumeClaimTemplates) == 0 {
		return ""
	}
	return set.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().String()
}

// checkExpansion checks that there are n volumes with the given size, that the Pods still have the UIDs in before, and
// that the current StatefulSet owns them.
func (c *cluster) checkExpansion(t *testing.T, n int, size string, before map[string]types.UID) {
	t.Helper()
	claims := c.claims(t)
	if len(claims) != n {
		t.Errorf("got %d claims, want %d", len(claims), n)
	}

	for _, claim := range claims {
		requested, has := claim.Spec.Resources.Requests.Storage().String(), claim.Status.Capacity.Storage().String()
		if requested != size || has != size {
			t.Errorf("%s asks for %s and has %s, want %s", claim.Name, requested, has, size)
		}
	}

	if now := c.podUIDs(t); !maps.Equal(now, before) {
		t.Errorf("Pod UIDs = %v, want the unchanged %v", now, before)
	}

	set := c.statefulSet(t)
	err := wait(t.Context(), waitLimit, "the StatefulSet has its Pods", func() error {
		for name := range before {
			if owner := metav1.GetControllerOf(c.pod(t, name)); owner == nil || owner.UID != set.UID {
				return fmt.Errorf("controller of %s = %v, want the StatefulSet %s", name, owner, set.UID)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// Raising storage.size expands the volumes without restarting a Pod. New members get the new size, even after the spec
// is rolled back.
func TestVolumeExpansion(t *testing.T) {
	c := newCluster(t, "{replicas: 3, storage: {size: 1Gi, retention: {whenDeleted: Delete}}}")
	c.runOperator(t)
	c.waitReady(t)
	before := c.podUIDs(t)
	set := c.statefulSet(t).UID
	changes := len(c.membershipChanges())
	c.setSpec(t, "{replicas: 3, storage: {size: 2Gi, retention: {whenDeleted: Delete}}}")

	r := c.waitReady(t)
	c.checkExpansion(t, 3, "2Gi", before)

	// A claim template is immutable, so the operator has recreated the StatefulSet. Before that, it has made the
	// RaftCluster a second owner of each Pod.
	for name := range before {
		if owners := c.pod(t, name).OwnerReferences; len(owners) != 2 {
			t.Errorf("owners of %s = %v, want 2, so that it is never orphaned", name, owners)
		}
	}

	c.checkSettledMembers(t, 3)
	checkEqual(t, "volume size in the claim template", c.templateVolumeSize(t), "2Gi")
	if c.statefulSet(t).UID == set {
		t.Error("the StatefulSet has its old UID, want it recreated with the new claim template")
	}
	if size := r.Status.VolumeSize; size == nil || size.String() != "2Gi" {
		t.Errorf("status.volumeSize = %v, want 2Gi", size)
	}
	checkEqual(t, "number of membership changes", len(c.membershipChanges()), changes)

	// Volumes cannot shrink. After the size is rolled back, the two new members must get 2 GiB too.
	c.setSpec(t, "{replicas: 5, storage: {size: 1Gi, retention: {whenDeleted: Delete}}}")
	c.waitReady(t)
	c.checkExpansion(t, 5, "2Gi", c.podUIDs(t))
	c.checkSettledMembers(t, 5)
	c.checkStatusHistory(t)
}

// If the StorageClass cannot expand volumes, the status tells the user what to do, and no volume changes. The rest of
// the spec takes effect, and the edit can be reverted.
func TestVolumeExpansionRefused(t *testing.T) {
	spec := func(replicas int, size string) string {
		return fmt.Sprintf("{replicas: %d, storage: {storageClassName: fixed-size, size: %s}}", replicas, size)
	}
	c := newCluster(t, spec(3, "1Gi"))
	c.runOperator(t)
	c.waitReady(t)
	before, set := c.podUIDs(t), c.statefulSet(t).UID
	c.setSpec(t, spec(3, "2Gi"))

	refused := func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonVolumeExpansionRefused &&
			r.Status.ObservedGeneration == r.Generation
	}
	r := c.waitFor(t, "VolumeExpansionRefused", refused)
	message := condition(r, api.ConditionStalled).Message
	checkContains(t, "Stalled message", message, "set storage.size to 1Gi again", "allowVolumeExpansion")
	checkCondition(t, r, api.ConditionAvailable, metav1.ConditionTrue)
	checkConditionNotTrue(t, r, api.ConditionReady)

	c.checkNotWrittenFor(t, 4*time.Second, r.ResourceVersion)
	c.checkExpansion(t, 3, "1Gi", before)
	if c.statefulSet(t).UID != set {
		t.Error("the StatefulSet was recreated, want it kept")
	}

	// A scale-out still works, and reverting the size clears the problem.
	c.setSpec(t, spec(5, "2Gi"))

	c.waitFor(t, "five voters, and still refused", func(r *api.RaftCluster) bool {
		return refused(r) && r.Status.VotingMembers == 5 && r.Status.ReadyReplicas == 5
	})
	if err := c.apply(t.Context(), spec(5, "1Gi")); err != nil {
		t.Fatalf("the edit cannot be reverted: %v", err)
	}

	c.waitReady(t)
	c.checkSettledMembers(t, 5)
}

// The status quotes a storage driver that fails to expand a volume. If the driver gives up, the status says so, and the
// edit can be reverted.
func TestVolumeExpansionFails(t *testing.T) {
	const cause = "the pool has no space"
	c := newCluster(t, "{replicas: 3, storage: {size: 1Gi}}")
	c.runOperator(t)
	c.waitReady(t)
	setStatus := func(status string) {
		c.kubectl(t, "patch", "pvc/data-demo-1", "--subresource=status", "--type=merge", "-p", `{"status":`+status+`}`)
	}

	setStatus(`{"conditions":[{"type":"ControllerResizeError","status":"True","message":"` + cause + `"}]}`)
	c.setSpec(t, "{replicas: 3, storage: {size: 2Gi}}")
	r := c.waitNotReady(t, api.ReasonExpandingVolumes, "has failed, and Kubernetes is retrying: "+cause)
	checkConditionNotTrue(t, r, api.ConditionStalled)

	setStatus(`{"allocatedResourceStatuses":{"storage":"ControllerResizeInfeasible"}}`)
	if !strings.Contains(c.kubectl(t, "get", "pvc/data-demo-1", "-o", "yaml"), "ControllerResizeInfeasible") {
		return // before Kubernetes 1.32, the API server drops this field
	}
	r = c.waitFor(t, "VolumeExpansionRefused", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonVolumeExpansionRefused
	})
	checkContains(t, "Stalled message", condition(r, api.ConditionStalled).Message, cause, "storage.size to 1Gi again")

	c.setSpec(t, "{replicas: 3, storage: {size: 1Gi}}")
	c.waitReady(t)
}

// The status reports a member's filling disk before writes are rejected, without being rewritten for every change in
// free space. The report disappears when there is space again.
func TestLowDiskSpaceIsReported(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)

	const lowBytes = 100
	setFreeBytes := func(free int64) {
		space := &admin.Disk{FreeBytes: free, SizeBytes: 1000, LowBytes: lowBytes, Low: free < lowBytes}
		c.suite.sim.withGroup(c.namespace, func(_ *group, members map[string]*process) {
			members["demo-1"].member.disk.space = space
		})
	}

	degraded := func(message string) func(*api.RaftCluster) bool {
		return func(r *api.RaftCluster) bool {
			is := condition(r, api.ConditionDegraded)
			return is.Status == metav1.ConditionTrue && is.Reason == api.ReasonLowDiskSpace &&
				strings.Contains(is.Message, message)
		}
	}

	// A disk is "filling" below twice lowBytes.
	setFreeBytes(150)
	r := c.waitFor(t, "the disk fills up", degraded("demo-1 is filling"))
	checkCondition(t, r, api.ConditionReady, metav1.ConditionTrue)

	// A change within the same state must not cause a write.
	version := c.waitQuiet(t).ResourceVersion
	setFreeBytes(140)
	c.checkNotWrittenFor(t, 3*time.Second, version)
	setFreeBytes(50)
	c.waitFor(t, "the disk is low", degraded("demo-1 is low"))
	setFreeBytes(900)
	c.waitFor(t, "the disk has space", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionDegraded).Status == metav1.ConditionFalse
	})
}

// An annotation requests the replacement of the leader. Only that member gets a new ID and a new volume.
func TestAnnotationReplacesOneMember(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	leader := c.waitReady(t).Status.Leader
	originalIDs, claims := c.suite.sim.memberIDs(c.namespace), map[string]types.UID{}
	for _, claim := range c.claims(t) {
		claims[claim.Name] = claim.UID
	}

	c.kubectl(t, "annotate", "raftcluster/"+c.name, api.AnnotationReplaceMember+"="+originalIDs[leader])
	c.waitReplaced(t, leader, originalIDs[leader])
	c.checkSettledMembers(t, 3)
	for name, id := range c.suite.sim.memberIDs(c.namespace) {
		if isNew, wantNew := id != originalIDs[name], name == leader; isNew != wantNew {
			t.Errorf("member ID of %s = %s after %s, want a new ID only for %s", name, id, originalIDs[name], leader)
		}
	}

	for _, claim := range c.claims(t) {
		if isNew, wantNew := claim.UID != claims[claim.Name], claim.Name == "data-"+leader; isNew != wantNew {
			t.Errorf("UID of %s = %s after %s, want a new claim only for %s",
				claim.Name, claim.UID, claims[claim.Name], leader)
		}
	}

	c.checkNotWrittenFor(t, 3*time.Second, c.waitQuiet(t).ResourceVersion) // the annotation is ignored now
}
