//go:build integration

package integration

import (
	"maps"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// Before the operator deletes a Pod, a claim or the StatefulSet, it checks that Kubernetes would admit the object that
// replaces it (its successor). These tests make admission reject the successor, and check that nothing is deleted.

// fillQuota sets the limits of a ResourceQuota, and how much of them is used.
func (c *cluster) fillQuota(t *testing.T, hard, used string) {
	t.Helper()
	if !c.exists(t, "small", &corev1.ResourceQuota{}) {
		c.setQuota(t, corev1.ResourcePods, "100")
	}
	c.kubectl(t, "patch", "quota/small", "--subresource=status", "--type=merge",
		"-p", "status: {hard: "+hard+", used: "+used+"}")
}

func (c *cluster) waitTemplateRejected(t *testing.T, invalidSpec string) {
	t.Helper()
	c.waitFor(t, "the template is refused", func(r *api.RaftCluster) bool {
		return strings.Contains(condition(r, api.ConditionStalled).Message, invalidSpec)
	})
}

// The namespace's Pod Security level forbids the Pod template. With only a warning the rollout proceeds, but while the
// level is enforced, no member is stopped.
func TestPodSecurityStopsRollout(t *testing.T) {
	const (
		label    = "pod-security.kubernetes.io/"
		unsafe   = "{replicas: 3, podTemplate: {spec: {securityContext: {runAsNonRoot: false}}}}"
		violates = "violates PodSecurity"
	)
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	set, pods := c.statefulSet(t), c.podUIDs(t)

	// Test namespaces enforce the level "restricted", so the template is rejected.
	c.setSpec(t, unsafe)
	c.waitTemplateRejected(t, violates)
	if c.statefulSet(t).Generation != set.Generation || !maps.Equal(c.podUIDs(t), pods) {
		t.Fatal("the StatefulSet or a Pod was changed for a template whose Pods are refused")
	}

	// With only a warning, the template is rolled out.
	c.kubectl(t, "label", "namespace", c.namespace, label+"enforce-", label+"warn=restricted")
	c.waitReady(t)
	pods = c.podUIDs(t)

	// Enforce the level again. A restart must now stop no Pod, because the Pod could not be recreated.
	c.kubectl(t, "label", "namespace", c.namespace, label+"enforce=restricted")
	c.kubectl(t, "annotate", "raft/demo", api.AnnotationRestartedAt+"=now")
	c.waitTemplateRejected(t, violates)
	if !maps.Equal(c.podUIDs(t), pods) {
		t.Fatal("a member was stopped although its successor is refused")
	}

	c.setSpec(t, "replicas: 3")
	c.waitReady(t)
}

// A restart waits while the quota is full, and proceeds once there is room for one more Pod.
func TestRestartWaitsForQuota(t *testing.T) {
	const one = "{pods: 1, requests.memory: 128Mi}"
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	c.waitReady(t)
	before := c.pod(t, "demo-0").UID

	// Fill the quota. A wrong checksum makes the operator apply the StatefulSet again, which needs no new Pod and must
	// still work.
	c.fillQuota(t, one, one)
	c.kubectl(t, "annotate", "--overwrite", "statefulset/demo", api.AnnotationChecksum+"=outdated")
	c.waitFor(t, "the unchanged template is applied again", func(*api.RaftCluster) bool {
		return c.statefulSet(t).Annotations[api.AnnotationChecksum] != "outdated"
	})

	// A restart does need a new Pod.
	c.kubectl(t, "annotate", "raft/demo", api.AnnotationRestartedAt+"=now")
	r := c.waitNotReady(t, api.ReasonRequestRefused, "raise the quota")
	checkEqual(t, "status.reason", r.Status.Reason, api.ReasonRequestRefused) // not InvalidSpec: the spec is fine
	if c.pod(t, "demo-0").UID != before {
		t.Fatal("the member was stopped although the quota has no room for its successor")
	}

	c.fillQuota(t, "{pods: 2, requests.memory: 256Mi}", one)
	c.waitReady(t)
	if c.pod(t, "demo-0").UID == before {
		t.Fatal("the member was not restarted")
	}
}

// Expanding the volumes requires a new StatefulSet. The old StatefulSet is kept while a policy rejects new ones.
func TestPolicyKeepsStatefulSet(t *testing.T) {
	c := newCluster(t, "{replicas: 1, storage: {size: 1Gi}}")
	c.runOperator(t)
	c.waitReady(t)
	before := c.statefulSet(t).UID

	allow := c.installPolicy(t, "Validating", "apps", "statefulsets", `
  validations: [{expression: "request.operation != 'CREATE'", message: "needs an owner"}]`,
		rejectedWith("needs an owner"), trialStatefulSet(t))
	c.setSpec(t, "{replicas: 1, storage: {size: 2Gi}}")
	c.waitNotReady(t, api.ReasonRequestRefused, "needs an owner")
	if set := c.statefulSet(t); set.UID != before || set.DeletionTimestamp != nil {
		t.Fatal("the StatefulSet was deleted although a new one is refused")
	}

	allow()
	c.waitReady(t)
	checkEqual(t, "volume size in the claim template", c.templateVolumeSize(t), "2Gi")
}

// A member is not replaced while a LimitRange rejects its new claim as too large.
func TestLimitRangeKeepsMember(t *testing.T) {
	c := newCluster(t, "{replicas: 3, storage: {size: 2Gi}}")
	c.runOperator(t)
	c.waitReady(t)
	old := c.suite.sim.memberIDs(c.namespace)["demo-1"]

	limits := &corev1.LimitRange{}
	limits.Namespace, limits.Name = c.namespace, "small"
	limits.Spec.Limits = []corev1.LimitRangeItem{{
		Type: corev1.LimitTypePersistentVolumeClaim,
		Max:  corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")},
	}}
	c.create(t, limits)

	c.kubectl(t, "annotate", "raft/demo", api.AnnotationReplaceMember+"="+old)
	r := c.waitNotReady(t, api.ReasonRequestRefused, "maximum storage usage per PersistentVolumeClaim is 1Gi")
	if r.Status.VotingMembers != 3 {
		t.Fatalf("the member was removed although its new claim is refused: %s", describe(r))
	}

	c.kubectl(t, "delete", "limitrange/small")
	c.waitReplaced(t, "demo-1", old)
}

// rejectedWith returns an inForce function for installPolicy, which expects a rejection that contains text.
func rejectedWith(text string) func(error, client.Object) bool {
	return func(err error, _ client.Object) bool { return err != nil && strings.Contains(err.Error(), text) }
}

// No volume is expanded while the quota has room for expanding only two of three.
func TestExpansionNeedsQuotaForAllVolumes(t *testing.T) {
	const used = "{requests.storage: 3Gi}"
	c := newCluster(t, "{replicas: 3, storage: {size: 1Gi}}")
	c.runOperator(t)
	c.waitReady(t)

	// The three volumes use 3 GiB, and need 6 GiB after the expansion.
	c.fillQuota(t, "{requests.storage: 5Gi}", used)
	c.setSpec(t, "{replicas: 3, storage: {size: 2Gi}}")
	r := c.waitNotReady(t, api.ReasonVolumeExpansionRefused, "raise the quota")
	if size := r.Status.VolumeSize.String(); size != "1Gi" {
		t.Fatalf("a volume was expanded to %s, although the others cannot follow", size)
	}

	c.fillQuota(t, "{requests.storage: 6Gi}", used)
	c.waitReady(t)
}

// A policy requires a label that was added after the StatefulSet's claim template was created. The claim of a replaced
// member must still get that label.
func TestNewLabelReachesReplacementClaim(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	c.setSpec(t, "{replicas: 3, commonMetadata: {labels: {cost: one}}}")
	c.waitReady(t)

	trial := &corev1.PersistentVolumeClaim{Spec: c.statefulSet(t).Spec.VolumeClaimTemplates[0].Spec}
	trial.Namespace, trial.Name = c.namespace, "trial"
	c.installPolicy(t, "Validating", "", "persistentvolumeclaims", `
  validations: [{expression: "object.metadata.?labels.cost.hasValue()", message: "needs cost"}]`,
		rejectedWith("needs cost"), trial)

	old := c.suite.sim.memberIDs(c.namespace)["demo-1"]
	c.kubectl(t, "annotate", "raft/demo", api.AnnotationReplaceMember+"="+old)
	c.waitReplaced(t, "demo-1", old)
}
