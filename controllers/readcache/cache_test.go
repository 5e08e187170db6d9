package readcache

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/metadata"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/tenancy"
)

const (
	retry = 10 * time.Second
	// budget has room for ten small Secrets of one namespace.
	budget = 40 * entryWeight
)

// server is an API server whose Secrets have only a resource version. The test sends the events of its watch.
type server struct {
	client.Client
	t     *testing.T
	cache *Cache
	watch *watchServer

	versions map[string]string
	reads    int
	readErr  error
	// beforeResponse runs after a read has found its result.
	beforeResponse func()
}

func (s *server) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	s.reads++
	version, exists := s.versions[key.Name]
	if s.beforeResponse != nil {
		s.beforeResponse()
	}
	if !exists {
		return apierrors.NewNotFound(corev1.Resource("secrets"), key.Name)
	}
	into.SetResourceVersion(version)
	if key.Name == "large" {
		into.(*corev1.Secret).Data = map[string][]byte{"key": make([]byte, 1<<20)}
	}
	return s.readErr
}

func (s *server) Update(_ context.Context, o client.Object, _ ...client.UpdateOption) error {
	s.versions[o.GetName()] = "written"
	return nil
}

// watchServer answers a watch request when the test sends it a result.
type watchServer struct {
	metadata.ResourceInterface
	results chan error
	events  *watch.RaceFreeFakeWatcher
	from    string
}

func (w *watchServer) Resource(schema.GroupVersionResource) metadata.Getter { return w }

func (w *watchServer) Namespace(string) metadata.ResourceInterface { return w }

func (w *watchServer) List(context.Context, metav1.ListOptions) (*metav1.PartialObjectMetadataList, error) {
	return &metav1.PartialObjectMetadataList{ListMeta: metav1.ListMeta{ResourceVersion: "1"}}, nil
}

func (w *watchServer) Watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case err := <-w.results:
		w.events, w.from = watch.NewRaceFreeFake(), options.ResourceVersion
		context.AfterFunc(ctx, w.events.Stop)
		return w.events, err
	}
}

func (w *watchServer) answer(err error) {
	w.results <- err
	synctest.Wait()
}

func (w *watchServer) send(kind watch.EventType, name, version string) {
	o := &metav1.PartialObjectMetadata{ObjectMeta: secret(name).ObjectMeta}
	o.ResourceVersion = version
	w.events.Action(kind, o)
	synctest.Wait()
}

func secret(name string) *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}}
}

// run runs a test with a simulated clock, a working watch, and the Secret a in the cache.
func run(t *testing.T, test func(*testing.T, *server)) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{
			t:        t,
			cache:    New(scheme.Scheme, tenancy.NewBudget(budget)),
			watch:    &watchServer{results: make(chan error)},
			versions: map[string]string{"a": "1"},
		}
		go s.cache.Watch(t.Context(), s.watch, Scope{Kind: corev1.SchemeGroupVersion.WithKind("Secret")}, retry)
		s.expect("a", "1", 2)

		s.watch.answer(nil)
		s.expect("a", "1", 1)
		test(t, s)
	})
}

// expect reads a Secret twice in a new session, and checks its version and the number of requests.
func (s *server) expect(name, version string, requests int) *Session {
	s.t.Helper()
	session, before := s.cache.Session(s, s), s.reads
	for range 2 {
		o := secret(name)
		err := session.Get(s.t.Context(), client.ObjectKeyFromObject(o), o)
		if got := versionOf(o, err); got != version {
			s.t.Errorf("Secret %s has the version %s, want %s: %v", name, got, version, err)
		}
		o.ResourceVersion = "changed by the caller"
	}

	if got := s.reads - before; got != requests {
		s.t.Errorf("%d requests for Secret %s, want %d", got, name, requests)
	}
	return session
}

func TestEventsInvalidate(t *testing.T) {
	run(t, func(_ *testing.T, s *server) {
		s.watch.send(watch.Added, "a", "1")
		s.watch.send(watch.Added, "foreign", "2")
		s.expect("a", "1", 0)

		s.versions["a"] = "3"
		s.watch.send(watch.Modified, "a", "3")
		s.expect("a", "3", 1)

		delete(s.versions, "a")
		s.watch.send(watch.Deleted, "a", "3")
		s.expect("a", absent, 1)

		s.versions["a"] = "5"
		s.watch.send(watch.Added, "a", "5")
		s.expect("a", "5", 1)
	})
}

func TestEventDuringRead(t *testing.T) {
	run(t, func(t *testing.T, s *server) {
		s.beforeResponse = func() {
			s.versions["b"] = "2"
			s.watch.send(watch.Added, "b", "2")
		}
		b := secret("b")
		if err := s.cache.Session(s, s).Get(t.Context(), client.ObjectKeyFromObject(b), b); !apierrors.IsNotFound(err) {
			t.Fatalf("the first read returns %v", err)
		}
		s.expect("b", "2", 1)
	})
}

func TestBrokenWatch(t *testing.T) {
	failures := map[string]func(*watchServer){
		"expired":            func(w *watchServer) { w.events.Error(&metav1.Status{Message: "too old"}) },
		"closed immediately": func(w *watchServer) { w.events.Stop() },
		"never ends":         func(*watchServer) { <-time.After(watchDuration + responseTimeout + time.Second) },
	}
	for name, fail := range failures {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, s *server) {
				fail(s.watch)
				synctest.Wait()
				s.versions["a"] = "2"
				s.expect("a", "2", 2)

				s.watch.answer(errors.New("forbidden"))
				s.expect("a", "2", 2)

				s.watch.answer(nil)
				s.expect("a", "2", 1)
			})
		})
	}
}

func TestResumedWatchKeepsUsedEntries(t *testing.T) {
	run(t, func(t *testing.T, s *server) {
		s.expect("unused", absent, 1)
		s.watch.send(watch.Bookmark, "", "7")
		for range int(maxUnused/watchDuration) + 1 {
			<-time.After(watchDuration)
			s.watch.events.Stop()
			s.watch.answer(nil)
			s.expect("a", "1", 0)
		}

		s.expect("unused", absent, 1)
		if s.watch.from != "7" {
			t.Errorf("the watch resumes from %s, not from the bookmark", s.watch.from)
		}
	})
}

func TestWritesAreReadWithoutEvent(t *testing.T) {
	run(t, func(t *testing.T, s *server) {
		session := s.expect("a", "1", 0)
		for range 2 {
			if err := session.Update(t.Context(), secret("a")); err != nil {
				t.Error(err)
			}
		}
		s.expect("a", "written", 1)
	})
}

func TestOutdatedReadStopsWrites(t *testing.T) {
	run(t, func(t *testing.T, s *server) {
		s.expect("b", absent, 1)
		for name, cached := range map[string]string{"a": "1", "b": absent} {
			s.versions[name] = "2"
			session, other := s.expect(name, cached, 0), secret("other")
			for _, err := range []error{
				session.Update(t.Context(), other),
				session.Create(t.Context(), other),
				session.Patch(t.Context(), other, client.Merge),
				session.Delete(t.Context(), other),
			} {
				if !apierrors.IsConflict(err) {
					t.Errorf("a write after an outdated read of %s returns %v", name, err)
				}
			}
			s.expect(name, "2", 1)
		}
	})
}

func TestErrorsAreNotCached(t *testing.T) {
	run(t, func(t *testing.T, s *server) {
		s.readErr = errors.New("unavailable")
		if err := s.expect("a", "1", 0).Confirm(t.Context()); !errors.Is(err, s.readErr) {
			t.Errorf("Confirm returns %v", err)
		}
		s.expect("a", "1", 2)
	})
}

func TestLargeSecrets(t *testing.T) {
	run(t, func(t *testing.T, s *server) {
		s.versions["large"] = "1"
		session := s.expect("large", "1", 2)

		var err error
		for range 10 {
			o := secret("large")
			err = session.Get(t.Context(), client.ObjectKeyFromObject(o), o)
		}
		if !errors.Is(err, tenancy.ErrRefused) {
			t.Errorf("a session reads without limit: %v", err)
		}

		for range budget / entryWeight { // each version returns its room
			s.cache.Forget(secret("a"))
			s.expect("a", "1", 1)
		}
	})
}
