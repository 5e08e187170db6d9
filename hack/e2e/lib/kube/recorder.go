package kube

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// Recorder records what the API server reports about RaftClusters: every status in order, and every condition, reason
// and event.
type Recorder struct {
	mu       sync.Mutex
	words    map[string]int
	statuses map[string][]*api.RaftCluster
	changed  chan struct{} // closed and replaced at every change
	events   []string
}

// NewRecorder returns an empty record.
func NewRecorder() *Recorder {
	return &Recorder{words: map[string]int{}, statuses: map[string][]*api.RaftCluster{}, changed: make(chan struct{})}
}

// The prefixes of recorded words, by kind.
const (
	WordCondition = "condition " // a condition that was True
	WordReason    = "reason "
	WordEvent     = "event "
	WordColumn    = "column "
)

// mapper returns a REST mapper for the kinds that the tests use, so that watches can begin before the CRD is installed.
func mapper() meta.RESTMapper {
	m := meta.NewDefaultRESTMapper(nil)
	for _, kind := range []string{api.Kind, api.KindBackup, api.KindBackupSchedule} {
		m.Add(api.GroupVersion().WithKind(kind), meta.RESTScopeNamespace)
	}
	for _, kind := range []string{"Event", "PersistentVolumeClaim", "Secret", "ServiceAccount"} {
		m.Add(corev1.SchemeGroupVersion.WithKind(kind), meta.RESTScopeNamespace)
	}
	m.Add(corev1.SchemeGroupVersion.WithKind("PersistentVolume"), meta.RESTScopeRoot)
	m.Add(appsv1.SchemeGroupVersion.WithKind("StatefulSet"), meta.RESTScopeNamespace)
	return m
}

// Watch records until ctx ends. It restarts a watch that ends, or that fails because the CRD is not installed yet.
func (r *Recorder) Watch(ctx context.Context, c client.WithWatch) {
	var both sync.WaitGroup
	both.Go(func() { follow(ctx, c, func() client.ObjectList { return &api.RaftClusterList{} }, r.cluster) })
	both.Go(func() { follow(ctx, c, func() client.ObjectList { return &corev1.EventList{} }, r.event) })
	both.Wait()
}

func follow(ctx context.Context, c client.WithWatch, list func() client.ObjectList, see func(runtime.Object)) {
	again := time.NewTicker(50 * time.Millisecond)
	defer again.Stop()
	for {
		if w, err := c.Watch(ctx, list()); err == nil {
			for e := range w.ResultChan() {
				if e.Type == watch.Added || e.Type == watch.Modified {
					see(e.Object)
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-again.C:
		}
	}
}

func (r *Recorder) cluster(o runtime.Object) {
	c, ok := o.(*api.RaftCluster)
	if !ok {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	key := c.Namespace + "/" + c.Name
	r.statuses[key] = append(r.statuses[key], c.DeepCopy())
	for _, cond := range c.Status.Conditions {
		r.words[WordReason+cond.Reason]++
		if cond.Status == metav1.ConditionTrue {
			r.words[WordCondition+cond.Type]++
		}
	}

	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *Recorder) event(o runtime.Object) {
	e, ok := o.(*corev1.Event)
	if !ok || e.InvolvedObject.Kind != api.Kind {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.words[WordEvent+e.Reason]++
	r.events = append(r.events,
		fmt.Sprintf("%s/%s %s: %s", e.InvolvedObject.Namespace, e.InvolvedObject.Name, e.Reason, e.Message))
}

// Note adds a word that occurred elsewhere.
func (r *Recorder) Note(word string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.words[word]++
}

// Words returns all recorded words, sorted.
func (r *Recorder) Words() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.words))
}

// Events returns the recorded events from the n-th on, one line each.
func (r *Recorder) Events(n int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.events[min(n, len(r.events)):])
}

// Of returns the recorded versions of a RaftCluster from the n-th on.
func (r *Recorder) Of(namespace, name string, n int) []*api.RaftCluster {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.statuses[namespace+"/"+name]
	return slices.Clone(all[min(n, len(all)):])
}

// Changed returns a channel that is closed at the next change of a RaftCluster.
func (r *Recorder) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// Brief returns a RaftCluster's status in one line.
func Brief(c *api.RaftCluster) string {
	line := fmt.Sprintf("generation %d/%d, %d Pods, %d ready, %d voters, %d learners, leader %q",
		c.Status.ObservedGeneration, c.Generation,
		c.Status.Replicas, c.Status.ReadyReplicas, c.Status.VotingMembers, c.Status.Learners, c.Status.Leader)
	if op := c.Status.Operation; op != nil {
		line += fmt.Sprintf(", %s: %s %s", op.Type, op.Step, op.Member)
	}

	for _, cond := range c.Status.Conditions {
		if cond.Status == metav1.ConditionTrue {
			line += ", " + cond.Type
		}
	}

	if r := meta.FindStatusCondition(c.Status.Conditions, api.ConditionReady); r != nil {
		line += fmt.Sprintf(" (%s: %s)", r.Reason, r.Message)
	}
	return line
}
