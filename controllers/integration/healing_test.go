//go:build integration

package integration

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// withNodeAccess is an option that lets the operator read cluster-wide objects, such as nodes and StorageClasses.
func withNodeAccess(o *controllers.Options) { o.ReadNodes = true }

// One disk fills up. All volumes grow, up to storage.maxSize, and no Pod is restarted.
func TestFullVolumeGrowsAllVolumes(t *testing.T) {
	c := newCluster(t, "{replicas: 3, storage: {size: 1Gi, maxSize: 1536Mi}}")
	c.runOperator(t)
	c.waitReady(t)
	before := c.podUIDs(t)

	// The disk is filling, because it has less than twice LowBytes free.
	c.suite.sim.withGroup(c.namespace, func(_ *group, members map[string]*process) {
		members["demo-1"].member.disk.space = &admin.Disk{FreeBytes: 200 << 20, SizeBytes: 1 << 30, LowBytes: 128 << 20}
	})
	c.waitEventMessage(t, api.EventVolumeExpanded, "expanded to 1536Mi")
	c.waitReady(t)

	c.checkExpansion(t, 3, "1536Mi", before)
	checkEqual(t, "volume size in the claim template", c.templateVolumeSize(t), "1536Mi")
}

// The test first specifies a StorageClass that does not exist, which changes nothing. It then switches from a class
// that cannot expand volumes to one that can, and raises the size in the same edit.
func TestStorageClassChangeReplacesVolumes(t *testing.T) {
	const spec = "{replicas: 3, storage: {storageClassName: %s, size: %s}}"
	c := newCluster(t, fmt.Sprintf(spec, "fixed-size", "1Gi"))
	c.runOperator(t, withNodeAccess)
	c.waitReady(t)
	pods, set := c.podUIDs(t), c.statefulSet(t).UID

	// The name is misspelled on purpose.
	c.setSpec(t, fmt.Sprintf(spec, "elstic", "1Gi"))
	c.waitFor(t, "the class is reported", func(r *api.RaftCluster) bool {
		return strings.Contains(condition(r, api.ConditionStalled).Message, "StorageClass elstic does not exist")
	})
	if !maps.Equal(c.podUIDs(t), pods) || c.statefulSet(t).UID != set {
		t.Error("a Pod or the StatefulSet was replaced for a class that does not exist")
	}

	c.setSpec(t, fmt.Sprintf(spec, "elastic", "2Gi"))
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
	c.checkExpansion(t, 3, "2Gi", c.podUIDs(t))
	for _, claim := range c.claims(t) {
		checkEqual(t, "StorageClass of "+claim.Name, *claim.Spec.StorageClassName, "elastic")
	}
}

const volumeDeletedWithClaim = `
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Delete
  csi: {driver: example.com, volumeHandle: disk}
`

// With whenScaled: Retain, a change of the StorageClass waits until the old volumes would survive the deletion of their
// claims.
func TestStorageClassChangeKeepsRetainedVolumes(t *testing.T) {
	const spec = "{replicas: 3, storage: {storageClassName: %s, retention: {whenScaled: Retain}}}"
	c := newCluster(t, fmt.Sprintf(spec, "fixed-size"))
	c.runOperator(t, withNodeAccess)
	c.waitReady(t)
	before := c.suite.sim.memberIDs(c.namespace)

	for _, pod := range podNames(3) {
		volume := &corev1.PersistentVolume{}
		if err := yaml.Unmarshal([]byte(volumeDeletedWithClaim), volume); err != nil {
			t.Fatal(err)
		}
		volume.Name = c.namespace + "-" + pod
		c.create(t, volume)
		c.kubectl(t, "patch", "pvc/data-"+pod, "-p", fmt.Sprintf(`{"spec":{"volumeName":%q}}`, volume.Name))
	}
	retain := func(pod string) {
		c.kubectl(t, "patch", "pv/"+c.namespace+"-"+pod, "-p", `{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}`)
	}

	retain("demo-1")
	c.setSpec(t, fmt.Sprintf(spec, "elastic"))
	c.waitNotReady(t, api.ReasonInvalidSpec, "would delete the claims data-demo-0, data-demo-2, but")
	c.checkSameMemberIDs(t, before)

	retain("demo-0")
	retain("demo-2")
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
	for _, claim := range c.claims(t) {
		checkEqual(t, "StorageClass of "+claim.Name, *claim.Spec.StorageClassName, "elastic")
	}
}

const volumeOnDeletedNode = `
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /data}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [` + deletedNode + `]}]
`

// A Pod cannot be scheduled, because its local volume was on a node that no longer exists.
func TestMemberOnDeletedNodeIsReplaced(t *testing.T) {
	c := newCluster(t, "")
	c.createNodes(t, "north", "north", "north")
	c.setSpec(t, "{replaceAfterNodeLoss: 30s, podTemplate: {spec: {nodeSelector: {pool: "+c.namespace+"}}}}")
	c.runOperator(t, withNodeAccess)
	c.waitReady(t)
	before := c.suite.sim.memberIDs(c.namespace)

	volume := &corev1.PersistentVolume{}
	if err := yaml.Unmarshal([]byte(volumeOnDeletedNode), volume); err != nil {
		t.Fatal(err)
	}
	volume.Name = c.namespace
	if err := c.suite.api.Create(t.Context(), volume); err != nil {
		t.Fatal(err)
	}

	// Bind demo-1's claim to that volume. The annotation tells the simulated scheduler the same. Then delete the Pod,
	// so that it has to be scheduled again.
	const patch = `{"metadata":{"annotations":{%q:%q}},"spec":{"volumeName":%q}}`
	c.kubectl(t, "patch", "pvc/data-demo-1", "-p", fmt.Sprintf(patch, annotationNode, deletedNode, volume.Name))
	c.kubectl(t, "delete", "pod/demo-1")

	c.waitEventMessage(t, api.EventMemberRemoved, "replacing demo-1 after the loss of its node")
	c.waitReplaced(t, "demo-1", before["demo-1"])
	c.checkSettledMembers(t, 3)
}
