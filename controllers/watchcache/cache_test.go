package watchcache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/tenancy"
)

// budget is the budget in all tests, in bytes.
const budget = 2 << 20

// object is an object of the test's API server. rest is its JSON after the metadata.
type object struct {
	namespace, name, rest string
	// version is also its generation and the second of its creation.
	version int
}

// text returns the object in JSON. Its cluster is the beginning of its name.
func (o object) text() string {
	cluster, _, _ := strings.Cut(o.name, "-")
	return fmt.Sprintf(`{"metadata":{"namespace":%q,"name":%q,"resourceVersion":"%d","generation":%[3]d,`+
		`"creationTimestamp":"2030-01-01T00:00:%02[3]dZ","labels":{%q:%q}}%s}`,
		o.namespace, o.name, o.version, api.LabelCluster, cluster, o.rest)
}

// server is an API server with one kind, and its cache. It returns two objects in a page.
type server struct {
	*Cache
	objects atomic.Pointer[[]object]
	// events are sent to the watch. An empty one ends it.
	events chan string
	// watches receives the resource version of each watch request.
	watches     chan string
	singleReads atomic.Int32
	// cut ends the next page early.
	cut atomic.Bool
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	if query.Has("watch") {
		s.watches <- query.Get("resourceVersion")
		s.serveWatch(w, r)
		return
	}

	name, single := strings.CutPrefix(query.Get("fieldSelector"), "metadata.name=")
	objects := slices.Clone(*s.objects.Load())
	if single {
		objects = slices.DeleteFunc(objects, func(o object) bool { return o.name != name })
		s.singleReads.Add(1)
	}

	first, next := len(query.Get("continue")), ""
	if first+2 < len(objects) {
		next = strings.Repeat("x", first+2)
	}
	var items []string
	for _, o := range objects[first:min(first+2, len(objects))] {
		items = append(items, o.text())
	}

	fmt.Fprintf(w, `{"kind":"List","metadata":{"resourceVersion":"50","continue":%q},"items":[`, next)
	if !s.cut.Swap(false) {
		fmt.Fprint(w, strings.Join(items, ","), "]}")
	}
}

func (s *server) serveWatch(w http.ResponseWriter, r *http.Request) {
	for {
		w.(http.Flusher).Flush()
		select {
		case <-r.Context().Done():
			return
		case event := <-s.events:
			if event == "" {
				return
			}
			_, _ = io.WriteString(w, event)
		}
	}
}

func (s *server) send(kind string, o object) {
	s.events <- fmt.Sprintf(`{"type":%q,"object":%s}`, kind, o.text())
}

func start(t *testing.T, kind client.Object, maxClusters int, objects ...object) *server {
	s := &server{events: make(chan string), watches: make(chan string, 10)}
	s.objects.Store(&objects)
	listener := httptest.NewServer(s)
	t.Cleanup(listener.Close)

	scheme := runtime.NewScheme()
	err := errors.Join(corev1.AddToScheme(scheme), api.AddToScheme(scheme))
	if err == nil {
		s.Cache, err = New(&rest.Config{Host: listener.URL, QPS: -1}, Options{
			Scheme:      scheme,
			Kinds:       []client.Object{kind},
			Budget:      tenancy.NewBudget(budget),
			MaxClusters: maxClusters,
		})
	}
	if err != nil {
		t.Fatal(err)
	}

	var running sync.WaitGroup
	running.Go(func() { s.Run(t.Context()) })
	t.Cleanup(running.Wait)
	<-s.watches
	return s
}

func (s *server) cluster(namespace, name string, options ...client.GetOption) (*api.RaftCluster, error) {
	c := &api.RaftCluster{}
	return c, s.Get(context.Background(), client.ObjectKey{Namespace: namespace, Name: name}, c, options...)
}

// subscribe returns a function that waits for the next request of a controller.
func (s *server) subscribe(t *testing.T, kind client.Object, names Mapping) func() string {
	queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
	t.Cleanup(queue.ShutDown)
	if err := s.Source(kind, names).Start(t.Context(), queue); err != nil {
		t.Fatal(err)
	}

	return func() string {
		request, _ := queue.Get()
		queue.Done(request)
		return request.Name
	}
}

// spec returns a Pod's spec with a number of projected sources.
func spec(sources int) string {
	return `{"volumes":[{"projected":{"sources":[` + strings.Repeat(`{"secret":{}},`, sources) + `{}]}}]}`
}

func TestOnlyTheBadClusterIsRefused(t *testing.T) {
	withSources := func(n int) string {
		return `,"spec":{"podTemplate":{"spec":` + spec(n) + `}},"status":{"clusterID":"c"}`
	}
	s := start(t, &api.RaftCluster{}, 10,
		object{"a", "large", withSources(5000), 1},
		object{"a", "odd", `,"status":{"replicas":"three"}`, 1},
		object{"a", "honest", withSources(3000), 1})

	for name, want := range map[string]string{"large": "make it smaller", "odd": "cannot be decoded"} {
		if _, err := s.cluster("a", name); !errors.Is(err, tenancy.ErrRefused) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if c, err := s.cluster("a", "honest"); err != nil || len(c.Spec.PodTemplate.Spec.Volumes) != 1 {
		t.Errorf("a large spec within the limit: %v", err)
	}
	if _, err := s.cluster("a", "missing"); !apierrors.IsNotFound(err) {
		t.Errorf("a missing cluster: %v", err)
	}

	if c, err := s.cluster("a", "large", Outline{}); err != nil || c.Status.ClusterID != "c" || c.Generation != 1 {
		t.Errorf("the outline is %+v: %v", c, err)
	}
	if c, err := s.cluster("a", "odd", Outline{}); err == nil || c.Name != "odd" {
		t.Errorf("an outline without its status could be written back: %+v, %v", c, err)
	}
	if n := len(slices.Collect(All(s.Cache, &api.RaftCluster{}))); n != 2 {
		t.Errorf("%d clusters have metrics", n)
	}
}

// TestListIsCompleteOrRefused: a Pod that is left out would look like a lost member.
func TestListIsCompleteOrRefused(t *testing.T) {
	objects := []object{
		{"a", "large-0", "", 1},
		{"a", "large-1", `,"spec":` + spec(15_000), 1},
		{"a", "honest-0", `,"spec":` + spec(8000), 1},
		{"a", "honest-1", "", 1},
	}
	for i := range 8 {
		objects = append(objects, object{"a", fmt.Sprint("many-", i), `,"spec":` + spec(10_000), 1})
	}
	s := start(t, &corev1.Pod{}, 1, objects...)

	for cluster, want := range map[string]int{"large": 0, "many": 0, "honest": 2} {
		pods := &corev1.PodList{}
		err := s.List(t.Context(), pods, client.InNamespace("a"), client.MatchingLabels{api.LabelCluster: cluster})
		if len(pods.Items) != want || errors.Is(err, tenancy.ErrRefused) != (want == 0) {
			t.Errorf("%s has %d Pods: %v", cluster, len(pods.Items), err)
		}
	}
}

// TestManyObjects lists three times the budget in one namespace, and a spec that takes 27 MB as unstructured content.
func TestManyObjects(t *testing.T) {
	const count = 100
	large := `,"spec":{"image":"` + strings.Repeat("x", 3*budget/count) + `"}`
	var objects []object
	for i := range count {
		objects = append(objects, object{"a", fmt.Sprint("c", i), large, 1})
	}
	objects = append(objects, object{"c", "dense", `,"spec":{"podTemplate":{"spec":` + spec(256*256) + "}}", 1})

	var before, after goruntime.MemStats
	goruntime.GC()
	goruntime.ReadMemStats(&before)
	s := start(t, &api.RaftCluster{}, count, append(objects, object{"b", "honest", large, 1})...)
	goruntime.GC()
	goruntime.GC() // the first one keeps pooled buffers
	goruntime.ReadMemStats(&after)
	if held := int64(after.HeapAlloc - before.HeapAlloc); held > budget {
		t.Errorf("the cache holds %d bytes", held)
	}

	if _, err := s.cluster("b", "honest"); err != nil || s.singleReads.Load() != 0 {
		t.Errorf("another namespace is not cached: %v", err)
	}
	if c, err := s.cluster("a", "c99"); err != nil || c.Spec.Image == "" || s.singleReads.Load() != 1 {
		t.Errorf("an object without room is not read from the API server: %v", err)
	}
}

func TestNewestClustersAreRefused(t *testing.T) {
	oldest := object{"a", "oldest", "", 1}
	s := start(t, &api.RaftCluster{}, 2,
		object{"a", "newest", "", 3}, object{"a", "older", "", 2}, oldest, object{"b", "other", "", 4})
	for _, e := range s.Entries(&api.RaftCluster{}, "") {
		if _, err := s.cluster(e.Namespace, e.Name); errors.Is(err, tenancy.ErrRefused) != (e.Name == "newest") {
			t.Errorf("%s: %v", e.Name, err)
		}
	}

	next := s.subscribe(t, &api.RaftCluster{}, func(before, _ *Entry) []string {
		if before == nil {
			return nil
		}
		return []string{before.Name}
	})
	s.send("ADDED", object{"a", "added", "", 5})
	s.send("DELETED", oldest)
	next()
	for name, refused := range map[string]bool{"newest": false, "added": true} {
		if _, err := s.cluster("a", name); errors.Is(err, tenancy.ErrRefused) != refused {
			t.Errorf("%s, after a deletion: %v", name, err)
		}
	}
}

// TestNoChangeIsLost ends the watch, lets it expire, and cuts the next list short.
func TestNoChangeIsLost(t *testing.T) {
	kept := object{"a", "kept", "", 1}
	s := start(t, &api.RaftCluster{}, 10, kept)
	next := s.subscribe(t, &api.RaftCluster{}, Itself)
	want := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Fatalf("%s is %q, want %q", what, got, want)
		}
	}
	want("the existing object", next(), "kept")

	s.send("ADDED", object{"a", "deleted", "", 51})
	want("the added object", next(), "deleted")
	s.send("BOOKMARK", object{version: 52})
	s.events <- ""
	want("the version of the next watch", <-s.watches, "52")

	s.objects.Store(&[]object{kept, {"a", "missed", "", 53}})
	s.cut.Store(true)
	s.events <- `{"type":"ERROR","object":{"kind":"Status","status":"Failure","code":410}}`
	want("the missed object", next(), "missed")
	want("the missed deletion", next(), "deleted")
	if _, err := s.cluster("a", "deleted"); !apierrors.IsNotFound(err) {
		t.Errorf("the deleted object: %v", err)
	}
}
