//go:build integration

package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	build "raftsman.dev/controllers/resource"
)

// In these tests, Kubernetes prevents the operator from creating or evicting a Pod. The status must quote the cause,
// and the cluster must become Ready by itself once the cause is gone.

// Admission rejects every Pod until the PriorityClass exists, and the status quotes that error.
func TestMissingPriorityClassIsReported(t *testing.T) {
	c := newCluster(t, "{replicas: 3, podTemplate: {spec: {priorityClassName: comes-later}}}")
	c.runOperator(t)
	c.waitNotReady(t, api.ReasonPodBlocked, "no PriorityClass with name comes-later was found")
	class := &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: "comes-later"}, Value: 1}
	c.create(t, class)
	t.Cleanup(func() {
		if err := c.suite.api.Delete(context.WithoutCancel(t.Context()), class); err != nil {
			t.Error(err)
		}
	})
	c.waitReady(t)
}

// A quota allows only two of three Pods. The status reports which Pod cannot be recreated, and why.
func TestQuotaThatBlocksAPodIsReported(t *testing.T) {
	c := newCluster(t, "{replicas: 3}")
	c.runOperator(t)
	c.waitReady(t)
	two := corev1.ResourceList{corev1.ResourcePods: resource.MustParse("2")}
	quota := &corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "small"},
		Spec:       corev1.ResourceQuotaSpec{Hard: two},
	}
	c.create(t, quota)

	// The quota controller does not run in these tests, so set the status by hand.
	quota.Status = corev1.ResourceQuotaStatus{Hard: two, Used: two}
	if err := c.suite.api.Status().Update(t.Context(), quota); err != nil {
		t.Fatal(err)
	}

	// The quota affects only new Pods, so delete one.
	if err := c.suite.sim.deletePods(t.Context(), c.namespace, "demo-1"); err != nil {
		t.Fatal(err)
	}

	r := c.waitNotReady(t, api.ReasonPodBlocked, "exceeded quota: small")
	checkCondition(t, r, api.ConditionDegraded, metav1.ConditionTrue)

	// The operator must prompt the StatefulSet controller to retry, by changing an annotation.
	c.waitFor(t, "another attempt", func(*api.RaftCluster) bool {
		return c.statefulSet(t).Annotations[api.AnnotationCreationRetriedAt] != ""
	})
	if err := c.suite.api.Delete(t.Context(), quota); err != nil {
		t.Fatal(err)
	}

	c.waitReady(t)
}

// budget returns another disruption budget that selects the members.
func (c *cluster) budget(name string) *policyv1.PodDisruptionBudget {
	one := intstr.FromInt32(1)
	return &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: name},
		Spec: policyv1.PodDisruptionBudgetSpec{
			MaxUnavailable: &one,
			Selector:       &metav1.LabelSelector{MatchLabels: map[string]string{api.LabelCluster: c.name}},
		},
	}
}

// Kubernetes refuses to evict a Pod that two disruption budgets select, so the status identifies the other budgets.
func TestSecondDisruptionBudgetIsReported(t *testing.T) {
	c := newCluster(t, "{replicas: 3}")
	c.runOperator(t)
	c.waitReady(t)

	// Add two more budgets, and start a rolling update, which needs evictions.
	other := c.budget("everything")
	other.Spec.Selector = &metav1.LabelSelector{} // selects all Pods in the namespace
	c.create(t, other)
	c.create(t, c.budget("members"))
	c.setSpec(t, "{replicas: 3, podTemplate: {metadata: {annotations: {note: rolled}}}}")

	r := c.waitNotReady(t, api.ReasonRequestRefused, "more than one PodDisruptionBudget")
	checkContains(t, "Ready message", condition(r, api.ConditionReady).Message,
		"exclude the members from the selector of everything, members, or set spec.disruptionBudget.enabled to false")

	c.checkNotWrittenFor(t, 4*time.Second, r.ResourceVersion)
	c.kubectl(t, "delete", "poddisruptionbudget", "everything", "members")

	c.waitFor(t, "all rolled", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionReady).Status == metav1.ConditionTrue && r.Status.UpdatedReplicas == 3 &&
			r.Status.ObservedGeneration == r.Generation
	})
}

// restrictUserIDs installs a policy that allows only user IDs in the namespace's range, as OpenShift does, and waits
// until the policy is in force.
func (c *cluster) restrictUserIDs(t *testing.T) {
	t.Helper()
	meta := metav1.ObjectMeta{Name: "ids-of-" + c.namespace}

	policy := &admissionv1.ValidatingAdmissionPolicy{
		ObjectMeta: meta,
		Spec: admissionv1.ValidatingAdmissionPolicySpec{
			MatchConstraints: &admissionv1.MatchResources{
				ResourceRules: []admissionv1.NamedRuleWithOperations{
					{RuleWithOperations: admissionv1.RuleWithOperations{
						Operations: []admissionv1.OperationType{admissionv1.Create},
						Rule: admissionv1.Rule{
							APIGroups:   []string{""},
							APIVersions: []string{"v1"},
							Resources:   []string{"pods"},
						},
					}},
				},
			},
			Validations: []admissionv1.Validation{{
				Expression: "!has(object.spec.securityContext.runAsUser) || object.spec.securityContext.runAsUser " +
					">= 1000680000",
				Message: "runAsUser must be in the range of the namespace",
			}},
		},
	}

	binding := &admissionv1.ValidatingAdmissionPolicyBinding{
		ObjectMeta: meta,
		Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{
			PolicyName:        meta.Name,
			ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny},
			MatchResources: &admissionv1.MatchResources{
				NamespaceSelector: &metav1.LabelSelector{
					MatchLabels: map[string]string{corev1.LabelMetadataName: c.namespace},
				},
			},
		},
	}

	c.create(t, policy)
	c.create(t, binding)

	// Policies take effect asynchronously. Wait until a dry run with the operator's default Pod is rejected.
	probe := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "probe"}}
	probe.Spec = build.StatefulSet(&api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Name: c.name}},
		build.Defaults{Image: image}, build.Sizes{}).Spec.Template.Spec

	// The members' ServiceAccount does not exist yet, and only the StatefulSet controller would add the data volume.
	probe.Spec.ServiceAccountName = ""
	probe.Spec.Volumes = append(probe.Spec.Volumes, corev1.Volume{Name: "data"})

	err := wait(t.Context(), waitLimit, "the policy is in force", func() error {
		err := c.suite.api.Create(t.Context(), probe.DeepCopy(), client.DryRunAll)
		if err == nil || !strings.Contains(err.Error(), "range of the namespace") {
			return fmt.Errorf("creating a Pod with another user ID: error = %v, want the policy's rejection", err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// The default security context has a fixed user ID, which OpenShift rejects. The status quotes the rejection, and a
// security context without IDs solves the problem.
func TestRejectedUserIDIsReported(t *testing.T) {
	c := newCluster(t, "")
	c.restrictUserIDs(t)

	c.setSpec(t, "{replicas: 3}")
	c.runOperator(t)
	c.waitNotReady(t, api.ReasonPodBlocked, "runAsUser must be in the range of the namespace")

	const withoutIDs = "{runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}"
	c.setSpec(t, "{replicas: 3, podTemplate: {spec: {securityContext: "+withoutIDs+"}}}")
	c.waitReady(t)
}

// The status reports the finalizer that keeps a deleted Pod from going away.
func TestPodStuckTerminating(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	c.kubectl(t, "patch", "pod/demo-1", "--type=merge", "-p", `{"metadata":{"finalizers":["example.org/hold"]}}`)
	c.kubectl(t, "delete", "pod/demo-1", "--wait=false")
	c.waitFor(t, "the finalizer is named", func(r *api.RaftCluster) bool {
		return strings.Contains(condition(r, api.ConditionReady).Message, "example.org/hold")
	})
	c.kubectl(t, "patch", "pod/demo-1", "--type=merge", "-p", `{"metadata":{"finalizers":null}}`)
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}
