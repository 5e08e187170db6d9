package act

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

const (
	namespace    = "shop"
	clusterID    = "00000000000000c1"
	newClusterID = "00000000000000c2"
)

// fixture is a fake API server with the RaftCluster "demo", three Pods with their claims, a fourth claim that no Pod
// uses, and a Job. The actor's cache keeps showing this initial state, whatever a test changes on the API server.
type fixture struct {
	t *testing.T
	// cluster is the RaftCluster as it was observed.
	cluster *api.RaftCluster
	server  client.WithWatch
	actor   Actor

	// sent lists the writes to the API server and the requests to members, including those that were rejected.
	sent []string
	// If set, rejection is the API server's response to every write, and memberError is the members' response to every
	// request.
	rejection   error
	memberError error
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := errors.Join(clientscheme.AddToScheme(scheme), api.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	newClient := func() client.WithWatch {
		return fake.NewClientBuilder().
			WithScheme(scheme).
			WithStatusSubresource(&api.RaftCluster{}).
			WithObjects(objects()...).
			Build()
	}

	f := &fixture{t: t, server: newClient(), cluster: &api.RaftCluster{}}
	f.actor = Actor{
		Objects:      f.cachedClient(newClient()),
		Live:         f.server,
		HTTP:         &http.Client{Transport: f},
		NewClusterID: func() string { return newClusterID },
	}
	f.get("demo", f.cluster)
	return f
}

// objects returns the fixture's initial objects.
func objects() []client.Object {
	c := &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "demo", UID: "uid-cluster"}}
	c.Spec.Storage.Size = quantity.MustParse("2Gi")
	c.Status.ClusterID = clusterID
	named := func(name string) metav1.ObjectMeta {
		return metav1.ObjectMeta{
			Namespace: namespace,
			Name:      name,
			UID:       types.UID("uid-" + name),
			Labels:    resource.ClusterLabel(c),
		}
	}

	planned := plannedSet()
	set := resource.StatefulSet(c, resource.Defaults{}, resource.Sizes{Replicas: 3, Storage: planned.Storage})
	set.UID, set.Generation = types.UID(planned.UID), planned.Generation
	all := []client.Object{c, set, &batchv1.Job{ObjectMeta: named("demo-restore")}}

	for n := range 3 {
		p := plannedPod(n)
		all = append(all, &corev1.Pod{ObjectMeta: named(p.Name), Status: corev1.PodStatus{PodIP: p.IP}})
	}
	for n := range 4 {
		p := plannedClaim(n)
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: named(p.Name), Spec: set.Spec.VolumeClaimTemplates[0].Spec}
		claim.Annotations = map[string]string{api.AnnotationClaim: p.UID, api.AnnotationMember: p.MemberID}
		all = append(all, claim)
	}
	return all
}

func plannedSet() *model.StatefulSet {
	return &model.StatefulSet{Replicas: 3, UID: "uid-set", Generation: 1, Storage: quantity.MustParse("1Gi")}
}

func plannedPod(n int) model.Pod {
	name := fmt.Sprint("demo-", n)
	return model.Pod{
		Name:   name,
		UID:    "uid-" + name,
		IP:     fmt.Sprint("192.0.2.", n),
		Report: &admin.Status{MemberID: fmt.Sprint("member-", n)},
	}
}

func plannedClaim(n int) model.Claim {
	pod := plannedPod(n)
	name := resource.ClaimName(pod.Name)
	return model.Claim{Name: name, UID: "uid-" + name, Pod: pod.Name, MemberID: pod.Report.MemberID}
}

// cachedClient returns a client that reads from cache, writes to the API server, and records its writes in f.sent. The
// fake API server ignores UID preconditions, so they are recorded too, for the tests to check.
func (f *fixture) cachedClient(cache client.WithWatch) client.Client {
	type (
		ctx    = context.Context
		next   = client.WithWatch
		object = client.Object
	)
	return interceptor.NewClient(cache, interceptor.Funcs{
		Create: func(c ctx, _ next, o object, options ...client.CreateOption) error {
			return f.write("create "+describe(o), func() error { return f.server.Create(c, o, options...) })
		},
		Patch: func(c ctx, _ next, o object, patch client.Patch, options ...client.PatchOption) error {
			return f.write("patch "+describe(o), func() error { return f.server.Patch(c, o, patch, options...) })
		},
		Apply: func(_ ctx, _ next, o runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
			kind := o.(interface{ GetKind() string }).GetKind()
			return f.write("apply "+kind, func() error { return nil })
		},
		Delete: func(c ctx, _ next, o object, options ...client.DeleteOption) error {
			conditions := describeDeletion((&client.DeleteOptions{}).ApplyOptions(options).AsDeleteOptions())
			return f.write("delete "+describe(o)+conditions, func() error { return f.server.Delete(c, o) })
		},
		SubResourceCreate: func(
			c ctx,
			_ client.Client,
			_ string,
			o, e object,
			_ ...client.SubResourceCreateOption,
		) error {
			conditions := describeDeletion(e.(*policyv1.Eviction).DeleteOptions)
			return f.write("evict "+describe(o)+conditions, func() error { return f.server.Delete(c, o) })
		},
		SubResourceUpdate: func(c ctx, _ client.Client, _ string, o object, _ ...client.SubResourceUpdateOption) error {
			return f.write("update the status", func() error { return f.server.Status().Update(c, o) })
		},
	})
}

func (f *fixture) write(what string, do func() error) error {
	f.sent = append(f.sent, what)
	if f.rejection != nil {
		return f.rejection
	}
	return do()
}

func describe(o client.Object) string { return reflect.TypeOf(o).Elem().Name() + " " + o.GetName() }

func describeDeletion(o *metav1.DeleteOptions) (text string) {
	if o.Preconditions != nil && o.Preconditions.UID != nil {
		text += " if " + string(*o.Preconditions.UID)
	}
	if o.PropagationPolicy != nil {
		text += ", " + string(*o.PropagationPolicy)
	}
	return text
}

// RoundTrip records a request to any member, and responds with f.memberError.
func (f *fixture) RoundTrip(r *http.Request) (*http.Response, error) {
	var body struct{ ClusterID string }
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return nil, err
	}
	f.sent = append(f.sent, fmt.Sprintf("request %s://%s for %s", r.URL.Scheme, r.URL.Host, body.ClusterID))

	w := httptest.NewRecorder()
	refusal, refused := errors.AsType[*admin.Error](f.memberError)
	if !refused {
		return w.Result(), f.memberError
	}
	w.WriteHeader(http.StatusConflict)
	err := json.NewEncoder(w).Encode(refusal)
	return w.Result(), err
}

func (f *fixture) perform(action model.Action) error {
	return f.actor.Perform(f.t.Context(), f.cluster, model.Step{Action: action})
}

// wantRefused checks that action fails with the error want, and that nothing was sent.
func (f *fixture) wantRefused(action model.Action, want error) {
	f.t.Helper()
	if err := f.perform(action); !errors.Is(err, want) {
		f.t.Errorf("%T: error = %v, want %q", action, err, want)
	}
	if len(f.sent) > 0 {
		f.t.Errorf("%T: requests = %q, want none", action, f.sent)
	}
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) get(name string, into client.Object) {
	f.t.Helper()
	f.must(f.server.Get(f.t.Context(), client.ObjectKey{Namespace: namespace, Name: name}, into))
}

// remove deletes the named object on the API server, and leaves its last state in o.
func (f *fixture) remove(name string, o client.Object) {
	f.t.Helper()
	f.get(name, o)
	f.must(f.server.Delete(f.t.Context(), o))
}

// replace deletes the named object, calls change to modify o, and creates o again. The new object keeps the UID unless
// change sets a different UID.
func (f *fixture) replace(name string, o client.Object, change func()) {
	f.t.Helper()
	f.remove(name, o)
	o.SetResourceVersion("")
	change()
	f.must(f.server.Create(f.t.Context(), o))
}

// recreate replaces the named object with a copy that differs only in its UID and resource version.
func (f *fixture) recreate(name string, o client.Object) {
	f.t.Helper()
	f.replace(name, o, func() { o.SetUID("uid-new") })
}

// terminate starts the deletion of the named object, and blocks it with a finalizer.
func (f *fixture) terminate(name string, o client.Object) {
	f.t.Helper()
	f.replace(name, o, func() { o.SetFinalizers([]string{"example.com/keep"}) })
	f.must(f.server.Delete(f.t.Context(), o))
}

func (f *fixture) scale(replicas int32) {
	f.t.Helper()
	set := &appsv1.StatefulSet{}
	f.replace("demo", set, func() { set.Spec.Replicas = &replicas })
}

// stopPods scales the StatefulSet to zero, and deletes its Pods.
func (f *fixture) stopPods() {
	f.t.Helper()
	f.scale(0)
	f.must(f.server.DeleteAllOf(f.t.Context(), &corev1.Pod{}, client.InNamespace(namespace)))
}

// setStatus writes status to the API server and to the observed RaftCluster.
func (f *fixture) setStatus(status api.RaftClusterStatus) {
	f.t.Helper()
	f.cluster.Status = status
	f.must(f.server.Status().Update(f.t.Context(), f.cluster))
}
