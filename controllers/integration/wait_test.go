//go:build integration

package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// The operator works asynchronously, so the tests poll for the results of each change. The helpers in this file fail
// the test if a result does not appear within waitLimit.

// waitFor waits until the RaftCluster is in the expected state.
func (c *cluster) waitFor(t *testing.T, what string, isReached func(*api.RaftCluster) bool) *api.RaftCluster {
	t.Helper()
	live := &api.RaftCluster{}
	writes := 0
	var readAt time.Time

	err := wait(t.Context(), waitLimit, what, func() error {
		// Reading in every iteration would load the API server more than the operators do. Instead, read once per
		// second, and also whenever the suite's watch (c.suite.seen) has recorded a new status. The watch cannot
		// replace the read, because it records no deletions.
		if n := len(c.suite.seen.statusesOf(c)); n != writes || time.Since(readAt) > time.Second {
			writes = n
			readAt = time.Now()
			live = c.get(t)
		}

		if isReached(live) {
			return nil
		}
		return fmt.Errorf("status = %s", describe(live))
	})
	if err != nil {
		t.Fatal(err)
	}

	return live
}

// waitReady waits until the condition Ready is True for the current spec, like `kubectl wait --for=condition=Ready`.
func (c *cluster) waitReady(t *testing.T) *api.RaftCluster {
	t.Helper()
	return c.waitFor(t, "Ready", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionReady).Status == metav1.ConditionTrue &&
			condition(r, api.ConditionReady).ObservedGeneration == r.Generation
	})
}

// waitNotReady waits until the cluster is not Ready, the Progressing condition has the reason, and the Ready message
// contains quote.
func (c *cluster) waitNotReady(t *testing.T, reason, quote string) *api.RaftCluster {
	t.Helper()
	return c.waitFor(t, reason+": "+quote, func(r *api.RaftCluster) bool {
		ready, progressing := condition(r, api.ConditionReady), condition(r, api.ConditionProgressing)
		return ready.Status == metav1.ConditionFalse && strings.Contains(ready.Message, quote) &&
			progressing.Reason == reason
	})
}

// waitQuiet waits until the status describes the current spec, and no client has written the RaftCluster for a
// second. A quiet second alone is not enough, because on a busy machine the operator may not have reacted to a change
// yet.
func (c *cluster) waitQuiet(t *testing.T) *api.RaftCluster {
	t.Helper()
	version, since := "", time.Now()
	return c.waitFor(t, "an idle second", func(r *api.RaftCluster) bool {
		if r.ResourceVersion != version {
			version, since = r.ResourceVersion, time.Now()
		}
		return r.Status.ObservedGeneration == r.Generation && time.Since(since) > time.Second
	})
}

// waitEvent waits until there is an event with this reason about each of the Pods.
func (c *cluster) waitEvent(t *testing.T, reason string, pods ...string) {
	t.Helper()
	err := wait(t.Context(), waitLimit, "events "+reason, func() error {
		list, about := &corev1.EventList{}, []string{}
		if err := c.suite.api.List(t.Context(), list, client.InNamespace(c.namespace)); err != nil {
			return err
		}

		for _, e := range list.Items {
			if e.Reason == reason && e.InvolvedObject.Name == c.name && e.Related != nil &&
				!slices.Contains(about, e.Related.Name) {
				about = append(about, e.Related.Name)
			}
		}

		slices.Sort(about)
		if !slices.Equal(about, pods) {
			return fmt.Errorf("the events are about %v, want %v", about, pods)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// waitEventMessage waits for an event with the reason and a message that contains text.
func (c *cluster) waitEventMessage(t *testing.T, reason, text string) {
	t.Helper()
	err := wait(t.Context(), waitLimit, "the event "+reason+" with "+text, func() error {
		list := &corev1.EventList{}
		err := c.suite.api.List(t.Context(), list, client.InNamespace(c.namespace))
		for _, e := range list.Items {
			if e.Reason == reason && strings.Contains(e.Message, text) {
				return nil
			}
		}
		return errors.Join(err, errors.New("there is none"))
	})
	if err != nil {
		t.Fatal(err)
	}
}

// waitReplaced waits until the Pod's member has an ID other than old, and the cluster is Ready.
func (c *cluster) waitReplaced(t *testing.T, pod, old string) {
	t.Helper()
	c.waitFor(t, pod+" under a new ID", func(r *api.RaftCluster) bool {
		i := slices.IndexFunc(r.Status.Members, func(m api.MemberStatus) bool { return m.Name == pod })
		return i >= 0 && r.Status.Members[i].ID != old && r.Status.Members[i].Role != api.RoleUnjoined &&
			condition(r, api.ConditionReady).Status == metav1.ConditionTrue
	})
}

// waitGone waits until an object does not exist.
func (c *cluster) waitGone(t *testing.T, name string, o client.Object) {
	t.Helper()
	c.waitFor(t, fmt.Sprintf("%T %s is gone", o, name), func(*api.RaftCluster) bool { return !c.exists(t, name, o) })
}
