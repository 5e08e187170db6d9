//go:build integration

package integration

import (
	"fmt"
	"maps"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// evict evicts a Pod like kubectl drain: it retries until the API server allows it.
func (c *cluster) evict(t *testing.T, name string) {
	t.Helper()
	pod := c.pod(t, name)
	err := wait(t.Context(), waitLimit, "the eviction of "+name, func() error {
		eviction := &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: name}}
		return c.suite.api.SubResource("eviction").Create(t.Context(), pod, eviction)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestDrainOfOneMember checks that the disruption budget of a single member does not block the drain of its node
// forever, and that the member comes back.
func TestDrainOfOneMember(t *testing.T) {
	c := newCluster(t, "{replicas: 1}")
	c.runOperator(t)
	c.waitReady(t)
	before := c.pod(t, "demo-0").UID
	c.evict(t, "demo-0")
	c.waitFor(t, "Ready with another Pod", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionReady).Status == metav1.ConditionTrue && c.pod(t, "demo-0").UID != before
	})
}

// TestDrainBeforeTheClusterForms checks that Pods do not block a drain before the cluster is bootstrapped.
func TestDrainBeforeTheClusterForms(t *testing.T) {
	c := newCluster(t, "")
	c.suite.sim.disconnect(c.namespace, "demo-0") // so that the cluster cannot be bootstrapped
	c.setSpec(t, "{replicas: 3}")

	c.runOperator(t)

	// No Pod is ready before the bootstrap, but the other two Pods must still be evictable.
	c.waitFor(t, "waiting for demo-0 alone", func(r *api.RaftCluster) bool {
		return len(r.Status.Members) == 3 && r.Status.Members[1].Role == api.RoleUnjoined &&
			r.Status.Members[2].Role == api.RoleUnjoined
	})
	c.evict(t, "demo-1")
	c.evict(t, "demo-2")
	c.suite.sim.reconnect(c.namespace, "demo-0")
	c.waitReady(t)
}

// With disruptionBudget.enabled: false, the user's own budget may select the members, and rolling updates still work.
func TestOwnDisruptionBudget(t *testing.T) {
	c := newCluster(t, "{replicas: 3, disruptionBudget: {enabled: false}}")
	c.create(t, c.budget("everything"))
	c.runOperator(t)
	c.waitReady(t)

	// The operator's own budget still exists, but must not appear violated.
	err := wait(t.Context(), waitLimit, "a budget that requires no Pods", func() error {
		own := &policyv1.PodDisruptionBudget{}
		err := c.suite.api.Get(t.Context(), types.NamespacedName{Namespace: c.namespace, Name: c.name}, own)
		s := own.Status
		if err == nil && (s.ObservedGeneration != own.Generation || s.DesiredHealthy > s.CurrentHealthy) {
			err = fmt.Errorf("budget status = %+v, want it observed and satisfied", s)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}

	// Roll out a new Pod template, revert it together with a change to the Service, and revert that too.
	for i, spec := range []string{
		"{replicas: 3, disruptionBudget: {enabled: false}, podTemplate: {metadata: {annotations: {note: rolled}}}}",
		"{replicas: 3, disruptionBudget: {enabled: false}, " +
			"serviceTemplate: {metadata: {annotations: {a: b}}, spec: {type: NodePort, ipFamilyPolicy: " +
			"PreferDualStack}}}",
		"{replicas: 3, disruptionBudget: {enabled: false}}",
	} {
		c.setSpec(t, spec)
		c.waitFor(t, fmt.Sprintf("edit %d has taken effect", i), func(r *api.RaftCluster) bool {
			return condition(r, api.ConditionReady).Status == metav1.ConditionTrue && r.Status.UpdatedReplicas == 3 &&
				r.Status.ObservedGeneration == r.Generation
		})
	}
}

// An evicted Pod does not use up a retry of its Job.
func TestDrainDoesNotFailAJob(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	c.waitReady(t)
	c.mustApplyKind(t, api.KindBackup, "first", "{"+backupSpec+"}")
	evicted := c.waitJob(t, "first-backup")

	// Without retries, one eviction has the effect of four, which would take 70 s.
	c.kubectl(t, "patch", "job/first-backup", "--type=merge", "-p", `{"spec":{"backoffLimit":0}}`)

	c.evict(t, evicted.Name)

	// A real kubelet reports the end of the Pod, and the Job waits for that.
	ended := []byte(`{"status":{"phase":"Failed"}}`)
	err := c.suite.api.Status().Patch(t.Context(), evicted, client.RawPatch(types.MergePatchType, ended))
	if client.IgnoreNotFound(err) != nil {
		t.Fatal(err)
	}

	c.endJob(t, c.waitJob(t, "first-backup"), admin.JobResult{})
	c.kubectl(t, "wait", "--for=condition="+api.BackupComplete, "raftbackup/first", "--timeout="+waitLimit.String())
}

// freezeBudgetStatus keeps Kubernetes from updating the status of the cluster's disruption budget, and then changes the
// budget, so that its status is outdated. The returned function ends that.
func (c *cluster) freezeBudgetStatus(t *testing.T) (thaw func()) {
	t.Helper()
	meta := metav1.ObjectMeta{Name: "budgets-of-" + c.namespace}
	rule := admissionv1.NamedRuleWithOperations{}
	rule.Operations = []admissionv1.OperationType{admissionv1.Update}
	rule.APIGroups = []string{policyv1.GroupName}
	rule.APIVersions = []string{"v1"}
	rule.Resources = []string{"poddisruptionbudgets/status"}
	c.create(t, &admissionv1.ValidatingAdmissionPolicy{
		ObjectMeta: meta,
		Spec: admissionv1.ValidatingAdmissionPolicySpec{
			MatchConstraints: &admissionv1.MatchResources{
				ResourceRules: []admissionv1.NamedRuleWithOperations{rule},
				NamespaceSelector: &metav1.LabelSelector{
					MatchLabels: map[string]string{corev1.LabelMetadataName: c.namespace},
				},
			},
			Validations: []admissionv1.Validation{{Expression: "false"}},
		},
	})
	c.create(t, &admissionv1.ValidatingAdmissionPolicyBinding{
		ObjectMeta: meta,
		Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{
			PolicyName:        meta.Name,
			ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny},
		},
	})

	err := wait(t.Context(), waitLimit, "the policy is in force", func() error {
		budget := &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: c.name}}
		empty := client.RawPatch(types.MergePatchType, []byte("{}"))
		if err := c.suite.api.Status().Patch(t.Context(), budget, empty); !apierrors.IsInvalid(err) {
			return fmt.Errorf("updating the budget's status: error = %v, want the policy's rejection", err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	// The operator reverts this edit, so only the generation changes.
	edit := func() {
		c.kubectl(t, "patch", "pdb/demo", "--type=merge", "-p", `{"spec":{"unhealthyPodEvictionPolicy":"AlwaysAllow"}}`)
	}
	edit()
	return func() {
		c.kubectl(t, "delete", "validatingadmissionpolicybinding", meta.Name)
		edit()
	}
}

// While the disruption budget is being updated, the API server asks clients to repeat an eviction after 10 s. The
// operator must plan again instead, because the eviction may no longer be wanted by then.
func TestEvictionIsNotRepeatedOnAStalePlan(t *testing.T) {
	const changed = "podTemplate: {metadata: {annotations: {note: rolled}}}"
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	before := c.podUIDs(t)
	thaw := c.freezeBudgetStatus(t)

	c.setSpec(t, "{replicas: 3, "+changed+"}")
	c.waitNotReady(t, api.ReasonRequestRefused, "still being processed")

	c.setSpec(t, "replicas: 3")
	thaw()
	c.waitReady(t)
	if after := c.podUIDs(t); !maps.Equal(after, before) {
		t.Errorf("Pod UIDs = %v, want the unchanged %v", after, before)
	}
}
