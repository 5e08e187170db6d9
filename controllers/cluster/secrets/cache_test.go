package secrets

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/metadata"

	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/readcache"
)

// stalledWatch accepts a watch, and never sends an event.
type stalledWatch struct{ metadata.ResourceInterface }

func (w stalledWatch) Resource(schema.GroupVersionResource) metadata.Getter { return w }

func (w stalledWatch) Namespace(string) metadata.ResourceInterface { return w }

func (w stalledWatch) List(context.Context, metav1.ListOptions) (*metav1.PartialObjectMetadataList, error) {
	return &metav1.PartialObjectMetadataList{}, nil
}

func (w stalledWatch) Watch(ctx context.Context, _ metav1.ListOptions) (watch.Interface, error) {
	events := watch.NewRaceFreeFake()
	context.AfterFunc(ctx, events.Stop)
	return events, nil
}

// TestOutdatedCAsAreNotPublished lets another operator renew the certificates. The cache then has the old state, but
// a new copy, which looks like a Secret that needs a repair.
func TestOutdatedCAsAreNotPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, reconcileOther := start(t)
		store := &Store{Objects: s, Live: s, Cache: readcache.New(scheme.Scheme, nil), Namespace: "operator"}
		scope := readcache.Scope{Kind: corev1.SchemeGroupVersion.WithKind("Secret")}
		go store.Cache.Watch(t.Context(), stalledWatch{}, scope, time.Second)
		synctest.Wait()
		store.Load(t.Context(), s.cluster)

		old := s.clientKey()
		reconcileOther(80)
		store.Cache.Forget(s.secrets["demo-client"])

		s.writes = 0
		seen := plan.Observation{Persisted: plan.PersistedState{Initialized: true}}
		got := store.Load(t.Context(), s.cluster).Sync(t.Context(), plan.Spec{}, seen, time.Now())
		if s.writes != 0 || bytes.Equal(s.clientKey(), old) || len(got.Repaired) > 0 || !got.InProgress {
			t.Errorf("%d writes, result %+v", s.writes, got)
		}
		if damaged := store.Load(t.Context(), s.cluster).damaged(); len(damaged) > 0 {
			t.Errorf("the next reconcile would still repair %v", damaged)
		}
	})
}
