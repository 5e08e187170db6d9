//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/discovery"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// In a real Kubernetes cluster, admission policies and other controllers change or reject the operator's objects. These
// tests check that the operator neither fights them endlessly nor stops repairing the cluster.

// needKubernetes134 skips a test if the API server is too old for features that it needs.
func (c *cluster) needKubernetes134(t *testing.T, features string) {
	t.Helper()
	server, err := discovery.NewDiscoveryClientForConfigOrDie(c.suite.plane.admin).ServerVersion()
	if err != nil {
		t.Fatal(err)
	}
	if version.MustParse(server.GitVersion).LessThan(version.MajorMinor(1, 34)) {
		t.Skipf("NOT RUN: %s need Kubernetes 1.34 or later, and this is %s", features, server)
	}
}

// installPolicy installs an admission policy for one resource in the cluster's namespace. kind is Mutating or
// Validating, and rule is the rest of the policy's spec. Because policies take effect asynchronously, it then creates
// trial in dry runs until inForce accepts the result.
func (c *cluster) installPolicy(
	t *testing.T,
	kind, group, resource, rule string,
	inForce func(error, client.Object) bool,
	trial client.Object,
) (remove func()) {
	t.Helper()
	if kind == "Mutating" {
		c.needKubernetes134(t, "mutating admission policies")
	}

	name := c.namespace + "-" + resource
	policyKind := schema.GroupKind{Group: "admissionregistration.k8s.io", Kind: kind + "AdmissionPolicy"}
	served, err := c.suite.api.RESTMapper().RESTMapping(policyKind)
	if err != nil {
		t.Fatal(err)
	}
	actions := ""
	if kind == "Validating" {
		actions = ", validationActions: [Deny]"
	}

	text := fmt.Sprintf(`
apiVersion: %[8]s
kind: %[1]sAdmissionPolicy
metadata: {name: %[2]s}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %[3]s}}
    resourceRules: [{apiGroups: [%[4]q], apiVersions: [v1], resources: [%[5]s], operations: [CREATE, UPDATE]}]
%[6]s
---
apiVersion: %[8]s
kind: %[1]sAdmissionPolicyBinding
metadata: {name: %[2]s}
spec: {policyName: %[2]s%[7]s}
`, kind, name, c.namespace, group, resource, rule, actions, served.GroupVersionKind.GroupVersion())

	var made []*unstructured.Unstructured
	for _, doc := range strings.Split(text, "\n---\n") {
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(doc), &o.Object); err != nil {
			t.Fatal(err)
		}
		if err := c.suite.api.Create(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		made = append(made, o)
	}

	remove = func() {
		for _, o := range made {
			if err := c.suite.api.Delete(context.Background(), o); err != nil && !apierrors.IsNotFound(err) {
				t.Error(err)
			}
		}
	}

	t.Cleanup(remove)
	trial.SetNamespace(c.namespace)
	trial.SetName("trial")

	err = wait(t.Context(), waitLimit, "the policy is in force", func() error {
		o := trial.DeepCopyObject().(client.Object)
		if err := c.suite.api.Create(t.Context(), o, client.DryRunAll); !inForce(err, o) {
			return fmt.Errorf("the policy has not affected a dry run (error %v)", err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	return remove
}

// trialStatefulSet returns a minimal StatefulSet for dry runs.
func trialStatefulSet(t *testing.T) *appsv1.StatefulSet {
	set := &appsv1.StatefulSet{}
	err := yaml.Unmarshal([]byte(`{spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: `+
		`b}}, spec: {containers: [{name: c, image: i}]}}}}`), set)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// An admission policy sets CPU requests, spreads Pods, and adds a class to the claims of new StatefulSets, much as GKE
// Autopilot, OpenShift and Istio do. The operator tolerates these changes and reports them.
func TestMutatingAdmissionIsTolerated(t *testing.T) {
	c := newCluster(t, "")
	// The list is patched in two steps, because Kubernetes 1.34 panics if a value is a list of objects.
	c.installPolicy(t, "Mutating", "apps", "statefulsets", `
  reinvocationPolicy: IfNeeded
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >
        [JSONPatch{op: "add", path: "/spec/template/spec/containers/0/resources",
           value: Object.spec.template.spec.containers.resources{requests: {"cpu": "123m"}}},
         JSONPatch{op: "add", path: "/spec/template/spec/topologySpreadConstraints", value: []},
         JSONPatch{op: "add", path: "/spec/template/spec/topologySpreadConstraints/-",
           value: Object.spec.template.spec.topologySpreadConstraints{
             maxSkew: 2, topologyKey: "rack", whenUnsatisfiable: "ScheduleAnyway",
             labelSelector: Object.spec.template.spec.topologySpreadConstraints.labelSelector{
               matchLabels: {"a": "b"}}}}]
        + (request.operation == "CREATE"
           && has(object.spec.volumeClaimTemplates) && size(object.spec.volumeClaimTemplates) > 0
        ? [JSONPatch{op: "add", path: "/spec/volumeClaimTemplates/0/spec/volumeAttributesClassName", value: "gold"}]
        : [])`,
		func(err error, o client.Object) bool {
			return err == nil &&
				o.(*appsv1.StatefulSet).Spec.Template.Spec.Containers[0].Resources.Requests.Cpu().String() == "123m"
		}, trialStatefulSet(t))

	c.setSpec(t, "{replicas: 3, resources: {requests: {cpu: 50m}}}")

	c.runOperator(t)
	r := c.waitReady(t)
	message := condition(r, api.ConditionReady).Message
	checkContains(t, "Ready message", message, "admission webhook or policy", "StatefulSet demo")

	// The operator does not fight the policy.
	r = c.waitQuiet(t)
	set, pods := c.statefulSet(t), c.podUIDs(t)
	c.checkNotWrittenFor(t, 4*time.Second, r.ResourceVersion)
	checkEqual(t, "resource version of the StatefulSet", c.statefulSet(t).ResourceVersion, set.ResourceVersion)
	checkEqual(t, "CPU request", set.Spec.Template.Spec.Containers[0].Resources.Requests.Cpu().String(), "123m")

	// Scaling and replacing a member still work, and restart no other Pod.
	c.scale(t, 5)
	c.waitReady(t)
	c.checkSettledMembers(t, 5)
	for name, uid := range pods {
		if c.pod(t, name).UID != uid {
			t.Errorf("Pod %s was replaced, want it kept", name)
		}
	}

	old := c.suite.sim.memberIDs(c.namespace)["demo-0"]
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-0"); err != nil {
		t.Fatal(err)
	}

	c.waitReplaced(t, "demo-0", old)
	c.checkSettledMembers(t, 5)
}

// A policy rejects PodDisruptionBudgets. The cluster is still bootstrapped, lost members are still replaced, and the
// status reports what was rejected.
func TestRejectedBudgetDoesNotBlockCluster(t *testing.T) {
	c := newCluster(t, "")
	one := policyv1.PodDisruptionBudget{}

	allow := c.installPolicy(t, "Validating", "policy", "poddisruptionbudgets", `
  validations: [{expression: "false", message: "no budgets here"}]`,
		func(err error, _ client.Object) bool {
			return err != nil && strings.Contains(err.Error(), "no budgets here")
		}, &one)

	c.setSpec(t, "replicas: 3")

	c.runOperator(t)
	served := func(r *api.RaftCluster) bool {
		stalled := condition(r, api.ConditionStalled)
		return r.Status.ReadyReplicas == 3 && r.Status.VotingMembers == 3 && stalled.Reason == api.ReasonInvalidSpec &&
			strings.Contains(stalled.Message, "no budgets here")
	}

	c.waitFor(t, "three voters serve clients, and the status names the rejection", served)
	old := c.suite.sim.memberIDs(c.namespace)["demo-1"]

	// A lost member is replaced although the budget is still rejected.
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-1"); err != nil {
		t.Fatal(err)
	}

	c.waitFor(t, "demo-1 replaced", func(r *api.RaftCluster) bool {
		return served(r) && c.suite.sim.memberIDs(c.namespace)["demo-1"] != old
	})

	// Remove the policy.
	allow()
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// Edits to the operator's objects are reverted, and never reach a Pod. Labels and annotations that users add are kept.
func TestEditsAreReverted(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	pods := c.podUIDs(t)

	// Add an annotation, which must stay, and edit the Pod template, the budget and the Service.
	c.kubectl(t, "annotate", "statefulset/demo", "note=mine")
	c.kubectl(t, "patch", "statefulset/demo", "--type=strategic", "-p",
		`{"spec":{"template":{"spec":{"nodeSelector":{"disk":"fast"},"containers":[{"name":"member",`+
			`"env":[{"name":"A","value":"b"}]},{"name":"sidecar","image":"s"}]}}}}`)
	c.kubectl(t, "patch", "pdb/demo", "--type=merge", "-p",
		`{"spec":{"minAvailable":null,"maxUnavailable":1,"unhealthyPodEvictionPolicy":"AlwaysAllow"}}`)
	c.kubectl(t, "patch", "service/demo", "--type=merge", "-p", `{"spec":{"externalIPs":["192.0.2.1"]}}`)
	c.kubectl(t, "set", "serviceaccount", "statefulset/demo", "default")

	err := wait(t.Context(), waitLimit, "all edits are reverted", func() error {
		set, budget := c.statefulSet(t), &policyv1.PodDisruptionBudget{}
		err := c.suite.api.Get(t.Context(), types.NamespacedName{Namespace: c.namespace, Name: c.name}, budget)
		if err != nil {
			return err
		}

		// The operator's template has one container, with the two variables POD_NAME and POD_NAMESPACE.
		pod := set.Spec.Template.Spec
		if len(pod.NodeSelector) > 0 || len(pod.Containers) != 1 || len(pod.Containers[0].Env) != 2 ||
			pod.ServiceAccountName != "demo-member" {
			return fmt.Errorf("Pod template = %+v, want the operator's template", pod)
		}
		if budget.Spec.MaxUnavailable != nil || budget.Spec.MinAvailable == nil ||
			budget.Spec.UnhealthyPodEvictionPolicy != nil {
			return fmt.Errorf("budget = %+v, want only minAvailable", budget.Spec)
		}
		if ips := c.kubectl(t, "get", "service/demo", "-o", "jsonpath={.spec.externalIPs}"); ips != "" {
			return fmt.Errorf("externalIPs = %s, want none", ips)
		}

		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	c.waitReady(t)
	c.checkSettledMembers(t, 3)
	if now := c.podUIDs(t); !maps.Equal(now, pods) {
		t.Errorf("Pod UIDs = %v, want the unchanged %v", now, pods)
	}
	checkEqual(t, "the user's annotation", c.statefulSet(t).Annotations["note"], "mine")

	c.checkNotWrittenFor(t, 3*time.Second, c.waitQuiet(t).ResourceVersion)
}

// Another controller changes the StatefulSet whenever the operator has corrected it. The operator backs off, rolls out
// nothing, still replaces a lost member, and identifies the other controller in the status.
func TestConflictingControllerCausesBackoff(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	pods := c.podUIDs(t)

	// The other controller adds an annotation to the Pod template whenever the annotation is missing.
	var edits int
	ctx, end := context.WithCancel(t.Context())
	var meddler sync.WaitGroup
	defer meddler.Wait()
	defer end()

	patch := client.RawPatch(types.StrategicMergePatchType, []byte(
		`{"spec":{"template":{"metadata":{"annotations":{"meddler":"here"}}}}}`))

	meddler.Go(func() {
		for ctx.Err() == nil {
			_ = wait(ctx, waitLimit, "corrected by the operator", func() error {
				set := &appsv1.StatefulSet{}
				err := c.suite.api.Get(ctx, types.NamespacedName{Namespace: c.namespace, Name: c.name}, set)
				if err != nil {
					return err
				}
				if set.Spec.Template.Annotations["meddler"] != "" {
					return errors.New("not yet")
				}
				edits++
				return c.suite.api.Patch(ctx, set, patch, client.FieldOwner("meddler"))
			})
		}
	})

	// Let the conflict last at least ten seconds, so that an operator without a backoff would cause many edits.
	began := time.Now()
	c.waitFor(t, "the status names the other controller", func(r *api.RaftCluster) bool {
		ready := condition(r, api.ConditionReady)
		return time.Since(began) > 10*time.Second && ready.Status == metav1.ConditionFalse &&
			strings.Contains(ready.Message, "meddler has changed spec.template")
	})

	for name, uid := range c.podUIDs(t) {
		if pods[name] != uid {
			t.Errorf("Pod %s was replaced, want it kept", name)
		}
	}

	// The conflict must not prevent the replacement of a lost member.
	old := c.suite.sim.memberIDs(c.namespace)["demo-1"]
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-1"); err != nil {
		t.Fatal(err)
	}

	c.waitFor(t, "demo-1 replaced", func(r *api.RaftCluster) bool {
		return r.Status.VotingMembers == 3 && r.Status.ReadyReplicas == 3 &&
			c.suite.sim.memberIDs(c.namespace)["demo-1"] != old
	})
	end()
	meddler.Wait()

	// The operator waits 1, 2, 4, 8 and so on seconds between corrections. That allows four edits in the first ten
	// seconds, and at most one in every further ten.
	if most := 4 + int(time.Since(began)/(10*time.Second)); edits > most {
		t.Errorf("the StatefulSet was corrected %d times within %s, want %d at most", edits, time.Since(began), most)
	}

	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// runOtherController simulates another controller until the test ends. It polls the named object, calls change, and
// updates the object if change returns true. The result counts these updates.
func (c *cluster) runOtherController(
	t *testing.T,
	kind client.Object,
	name, manager string,
	change func(client.Object) bool,
) *atomic.Int32 {
	t.Helper()
	ctx, end := context.WithCancel(t.Context())
	var other sync.WaitGroup
	t.Cleanup(func() {
		end()
		other.Wait()
	})
	writes := &atomic.Int32{}

	other.Go(func() {
		tick := time.NewTicker(iterationInterval)
		defer tick.Stop()
		for ctx.Err() == nil {
			o := kind.DeepCopyObject().(client.Object)
			err := c.suite.api.Get(ctx, types.NamespacedName{Namespace: c.namespace, Name: name}, o)
			if err == nil && change(o) && c.suite.api.Update(ctx, o, client.FieldOwner(manager)) == nil {
				writes.Add(1)
			}
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
	})

	return writes
}

// Other controllers set fields on the operator's objects: OpenShift adds a pull secret to every ServiceAccount, and
// kube-vip writes the load balancer address into a Service's spec. The operator reverts neither.
func TestFieldsOfOtherControllersAreKept(t *testing.T) {
	c := newCluster(t, "{replicas: 1, serviceTemplate: {spec: {type: LoadBalancer}}}")
	theirs := corev1.LocalObjectReference{Name: "demo-member-dockercfg"}

	secrets := c.runOtherController(t, &corev1.ServiceAccount{}, "demo-member", "openshift-controller-manager",
		func(o client.Object) bool {
			account := o.(*corev1.ServiceAccount)
			if slices.Contains(account.ImagePullSecrets, theirs) {
				return false
			}
			account.ImagePullSecrets = append(account.ImagePullSecrets, theirs)
			return true
		})

	addresses := c.runOtherController(t, &corev1.Service{}, "demo", "kube-vip-cloud-provider",
		func(o client.Object) bool {
			service := o.(*corev1.Service)
			missing := service.Spec.LoadBalancerIP == ""
			service.Spec.LoadBalancerIP = "192.0.2.7"
			return missing
		})

	c.runOperator(t, func(o *controllers.Options) { o.PullSecrets = []string{"registry"} })
	c.waitReady(t)
	c.waitFor(t, "both controllers have written", func(*api.RaftCluster) bool {
		return secrets.Load() > 0 && addresses.Load() > 0
	})

	// If the operator reverted a field, its controller would write it again and again during these four seconds.
	c.checkNotWrittenFor(t, 4*time.Second, c.waitQuiet(t).ResourceVersion)
	if s, a := secrets.Load(), addresses.Load(); s > 2 || a > 2 {
		t.Errorf("the other controllers wrote the pull secret %d and the address %d times, want at most 2 each", s, a)
	}

	ours := c.kubectl(t, "get", "serviceaccount/demo-member", "-o", "jsonpath={.imagePullSecrets[*].name}")
	checkContains(t, "imagePullSecrets", ours, "registry", theirs.Name)
}

// A policy inserts a container before the member's container, as service meshes do. The operator still finds the member
// image, and rolls out changes.
func TestInjectedSidecarDoesNotBreakRollout(t *testing.T) {
	c := newCluster(t, "")
	c.installPolicy(t, "Mutating", "apps", "statefulsets", `
  reinvocationPolicy: Never
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >
        object.spec.template.spec.containers.exists(c, c.name == "proxy") ? [] :
        [JSONPatch{op: "add", path: "/spec/template/spec/containers/0",
          value: Object.spec.template.spec.containers{name: "proxy", image: "mesh/proxy:1.22.0",
          securityContext: Object.spec.template.spec.containers.securityContext{allowPrivilegeEscalation: false,
            capabilities: Object.spec.template.spec.containers.securityContext.capabilities{drop: ["ALL"]}}}}]`,
		func(err error, o client.Object) bool {
			return err == nil && o.(*appsv1.StatefulSet).Spec.Template.Spec.Containers[0].Name == "proxy"
		}, trialStatefulSet(t))

	c.setSpec(t, "{replicas: 3}")

	c.runOperator(t)
	c.waitReady(t)
	c.setSpec(t, "{replicas: 3, podTemplate: {metadata: {annotations: {a: b}}}}")

	c.waitReady(t)
	for _, name := range []string{"demo-0", "demo-1", "demo-2"} {
		p := c.pod(t, name)
		checkEqual(t, "annotation a of "+name, p.Annotations["a"], "b")
		checkEqual(t, "member image of "+name, memberContainer(p).Image, image)
	}
}
