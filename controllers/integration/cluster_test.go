//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/programs"
)

// This file has the handle through which a test creates, changes and reads its RaftCluster. Each test has its own
// namespace on a shared API server. The RaftCluster is named demo, so its Pods are demo-0, demo-1 and so on, and their
// PersistentVolumeClaims are data-demo-0 and so on.

// cluster is a RaftCluster under test in its own namespace.
type cluster struct {
	suite           *suite
	namespace, name string
	logs            *logTail
}

// newCluster marks the test as parallel, and creates a namespace that is named after the test. If spec is not empty, it
// also creates the RaftCluster "demo" with that YAML spec.
func newCluster(t *testing.T, spec string) *cluster {
	t.Helper()
	t.Parallel()
	s := shared.suite
	c := &cluster{suite: s, name: "demo", logs: &logTail{}}
	c.namespace = strings.ToLower(strings.NewReplacer("/", "-", "_", "-").Replace(strings.TrimPrefix(t.Name(), "Test")))
	c.namespace = c.namespace[:min(len(c.namespace), 60)]

	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("seed=%d\n%s\n%s", s.seed, c.logs.tail(150), describe(c.get(t)))
		}
		c.delete(t)
	})

	if err := s.createNamespace(t.Context(), c.namespace); err != nil {
		t.Fatal(err)
	}
	if spec != "" {
		c.setSpec(t, spec)
	}

	return c
}

// delete deletes the test's RaftClusters, so that their Pods do not run during later tests.
func (c *cluster) delete(t *testing.T) {
	ctx := context.Background()
	if err := c.suite.api.DeleteAllOf(ctx, &api.RaftCluster{}, client.InNamespace(c.namespace)); err != nil {
		t.Error(err)
	}
}

// apply applies a RaftCluster with this spec, like kubectl apply.
func (c *cluster) apply(ctx context.Context, spec string) error {
	return c.applyKind(ctx, api.Kind, c.name, spec)
}

// applyKind applies an object of the operator's API in the cluster's namespace.
func (c *cluster) applyKind(ctx context.Context, kind, name, spec string) error {
	o := &unstructured.Unstructured{Object: map[string]any{"apiVersion": api.GroupVersion().String(), "kind": kind}}
	o.SetNamespace(c.namespace)
	o.SetName(name)
	var fields map[string]any
	if err := yaml.Unmarshal([]byte(spec), &fields); err != nil {
		return err
	}
	o.Object["spec"] = fields
	return c.suite.api.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner("tests"),
		client.ForceOwnership)
}

// get returns the current RaftCluster.
func (c *cluster) get(t *testing.T) *api.RaftCluster {
	t.Helper()
	live := &api.RaftCluster{}
	err := c.suite.api.Get(context.Background(), types.NamespacedName{Namespace: c.namespace, Name: c.name}, live)
	if err != nil {
		t.Logf("read the RaftCluster: %v", err)
	}
	return live
}

// condition returns the condition of the given type with its full message, or an empty condition if it is absent.
func condition(c *api.RaftCluster, kind string) metav1.Condition {
	for _, cond := range c.Status.Conditions {
		if cond.Type == kind {
			cond.Message = c.Status.FullMessage(cond)
			return cond
		}
	}
	return metav1.Condition{}
}

// kubectl runs kubectl against the tests' API server.
func (c *cluster) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	path, err := programs.Path(t.Context(), "kubectl")
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), path, append([]string{
		"--kubeconfig=" + c.suite.plane.kubeconfig, "--namespace=" + c.namespace,
	}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("kubectl %s: %v\n%s", strings.Join(args, " "), err, out)
	}

	return string(out)
}

// setSpec is like apply, but fails the test on an error.
func (c *cluster) setSpec(t *testing.T, spec string) {
	t.Helper()
	if err := c.apply(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
}

// mustApplyKind applies an object of the given kind, and fails the test on an error.
func (c *cluster) mustApplyKind(t *testing.T, kind, name, spec string) {
	t.Helper()
	if err := c.applyKind(t.Context(), kind, name, spec); err != nil {
		t.Fatal(err)
	}
}

// create creates an object.
func (c *cluster) create(t *testing.T, o client.Object) {
	t.Helper()
	if err := c.suite.api.Create(t.Context(), o); err != nil {
		t.Fatal(err)
	}
}

// exists reads an object into o, and reports whether it exists. The namespace is ignored for cluster-scoped kinds.
func (c *cluster) exists(t *testing.T, name string, o client.Object) bool {
	t.Helper()
	err := c.suite.api.Get(t.Context(), client.ObjectKey{Namespace: c.namespace, Name: name}, o)
	if client.IgnoreNotFound(err) != nil {
		t.Fatal(err)
	}
	return err == nil
}

// pod returns the named Pod, or an empty Pod if it does not exist.
func (c *cluster) pod(t *testing.T, name string) *corev1.Pod {
	t.Helper()
	p := &corev1.Pod{}
	_ = c.suite.api.Get(t.Context(), types.NamespacedName{Namespace: c.namespace, Name: name}, p)
	return p
}

func (c *cluster) claims(t *testing.T) []corev1.PersistentVolumeClaim {
	t.Helper()
	list := &corev1.PersistentVolumeClaimList{}
	if err := c.suite.api.List(t.Context(), list, client.InNamespace(c.namespace)); err != nil {
		t.Fatal(err)
	}
	return list.Items
}

// podUIDs returns the UIDs of the Pods by name.
func (c *cluster) podUIDs(t *testing.T) map[string]types.UID {
	t.Helper()
	all := map[string]types.UID{}
	for name := range c.suite.sim.memberIDs(c.namespace) {
		all[name] = c.pod(t, name).UID
	}
	return all
}

// statefulSet returns the current StatefulSet, or an empty StatefulSet if it does not exist.
func (c *cluster) statefulSet(t *testing.T) *appsv1.StatefulSet {
	t.Helper()
	set := &appsv1.StatefulSet{}
	err := c.suite.api.Get(t.Context(), types.NamespacedName{Namespace: c.namespace, Name: c.name}, set)
	if err != nil && !apierrors.IsNotFound(err) {
		t.Error(err)
	}
	return set
}

// describe formats the status of a RaftCluster for error messages.
func describe(c *api.RaftCluster) string {
	text, err := json.MarshalIndent(c.Status, "", " ")
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// trueConditions returns the sorted types of the conditions that are True.
func trueConditions(c *api.RaftCluster) []string {
	var is []string
	for _, cond := range c.Status.Conditions {
		if cond.Status == metav1.ConditionTrue {
			is = append(is, cond.Type)
		}
	}
	slices.Sort(is)
	return is
}
