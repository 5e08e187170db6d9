package kube

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1alpha1"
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

// mapper returns a REST mapper for the watched kinds, so that they can be watched before the CRD is installed.
func mapper() meta.RESTMapper {
	m := meta.NewDefaultRESTMapper(nil)
	for _, kind := range []string{api.Kind, api.KindBackup, api.KindBackupSchedule} {
		m.Add(api.GroupVersion().WithKind(kind), meta.RESTScopeNamespace)
	}
	m.Add(corev1.SchemeGroupVersion.WithKind("Event"), meta.RESTScopeNamespace)
	return m
}

// Watch records until ctx ends. It restarts a watch that ends, or that fails because the CRD is not installed yet.
func (s *Recorder) Watch(ctx context.Context, c client.WithWatch) {
	var both sync.WaitGroup
	both.Go(func() { follow(ctx, c, func() client.ObjectList { return &api.RaftClusterList{} }, s.cluster) })
	both.Go(func() { follow(ctx, c, func() client.ObjectList { return &corev1.EventList{} }, s.event) })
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

func (s *Recorder) cluster(o runtime.Object) {
	c, ok := o.(*api.RaftCluster)
	if !ok {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	key := c.Namespace + "/" + c.Name
	s.statuses[key] = append(s.statuses[key], c.DeepCopy())
	for _, cond := range c.Status.Conditions {
		s.words[WordReason+cond.Reason]++
		if cond.Status == metav1.ConditionTrue {
			s.words[WordCondition+cond.Type]++
		}
	}

	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *Recorder) event(o runtime.Object) {
	e, ok := o.(*corev1.Event)
	if !ok || e.InvolvedObject.Kind != api.Kind {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.words[WordEvent+e.Reason]++
	s.events = append(s.events,
		fmt.Sprintf("%s/%s %s: %s", e.InvolvedObject.Namespace, e.InvolvedObject.Name, e.Reason, e.Message))
}

// Note adds a word that occurred elsewhere.
func (s *Recorder) Note(word string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.words[word]++
}

// Words returns all recorded words, sorted.
func (s *Recorder) Words() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.words))
}

// Events returns the recorded events from the n-th on, one line each.
func (s *Recorder) Events(n int) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.events[min(n, len(s.events)):])
}

// Of returns the recorded versions of a RaftCluster from the n-th on.
func (s *Recorder) Of(namespace, name string, n int) []*api.RaftCluster {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.statuses[namespace+"/"+name]
	return slices.Clone(all[min(n, len(all)):])
}

// Changed returns a channel that is closed at the next change of a RaftCluster.
func (s *Recorder) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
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
