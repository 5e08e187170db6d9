package scenarios

import (
	"context"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
)

// mostKills limits how often the operator, or the leader, is killed in one scenario. Each time, the next operator waits
// until the lease expires, and the kubelet increases its delay before it restarts a container.
const mostKills = 4

// killFunc kills a process at a step of an operation. It returns false if there was no such process.
type killFunc func(ctx context.Context, moment string) (bool, error)

// whileKillingOperator runs fault while the operator is killed whenever it reports a new step, and before the fault too
// if before is set. The next operator must continue with what it finds.
func (c cluster) whileKillingOperator(t *testing.T, before bool, fault func()) {
	t.Helper()
	c.killingAtEachStep(t, mostKills, before, fault, func(ctx context.Context, moment string) (bool, error) {
		return true, c.killOperator(ctx, moment)
	})
}

// killingAtEachStep runs fault and calls hit whenever the operator reports a new step, at most most times.
func (c cluster) killingAtEachStep(t *testing.T, most int, before bool, fault func(), hit killFunc) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	seen, kills := len(c.seen.Of(c.namespace, c.name, 0)), 0
	if before {
		kills++
		if _, err := hit(ctx, "before the fault"); err != nil {
			t.Fatal(err)
		}
	}

	go func() { done <- c.killAtSteps(ctx, seen, most, &kills, hit) }()
	fault()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}

	t.Logf("number of kills: %d", kills)
	if kills == 0 {
		t.Error("no process was killed: this test checks nothing")
	}
}

// killAtSteps calls hit at every new step of an operation until ctx ends.
func (c cluster) killAtSteps(ctx context.Context, from, most int, kills *int, hit killFunc) error {
	known := map[string]bool{}
	for {
		changed := c.seen.Changed()
		fresh := c.seen.Of(c.namespace, c.name, from)
		from += len(fresh)
		at := ""

		for _, live := range fresh {
			if step := stepOf(live); step != "" && !known[step] {
				known[step], at = true, step
			}
		}

		if at != "" && *kills < most {
			did, err := hit(ctx, at)
			if err != nil && ctx.Err() == nil {
				return err
			}
			if did {
				*kills++
			}
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// stepOf returns the step that a status reports, or "" if the cluster is Ready.
func stepOf(c *api.RaftCluster) string {
	ready := condition(c, api.ConditionReady)
	if ready.Status == "True" {
		return ""
	}
	step := ready.Reason
	if op := c.Status.Operation; op != nil {
		step = fmt.Sprintf("%s: %s (%s)", op.Type, op.Step, step)
	}
	return step
}

// killOperator kills the operator's process with SIGKILL and deletes its Pod without a grace period. A new Pod replaces
// it.
func (s *suite) killOperator(ctx context.Context, moment string) error {
	pods, err := s.k.Pods(ctx, system, api.LabelComponent+"=operator")
	if err != nil {
		return err
	}

	for _, p := range pods {
		if p.Status.Phase != corev1.PodRunning || p.DeletionTimestamp != nil {
			continue
		}

		s.say("  SIGKILL to the operator: %s", moment)
		// The process may have exited already.
		err := s.dev.Signal(ctx, kube.Pod{Namespace: p.Namespace, Name: p.Name}, "KILL")
		if err != nil && ctx.Err() == nil {
			s.say("  it was not running: %v", err)
		}

		now := int64(0)
		err = s.k.Core.CoreV1().Pods(p.Namespace).Delete(ctx, p.Name, metav1.DeleteOptions{GracePeriodSeconds: &now})
		if err != nil {
			return err
		}
	}

	return nil
}

func (s *suite) leaderKilledWithoutOperator(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)

	r.during(lost, "leader killed, and the operator", func() {
		c.whileKillingOperator(t, true, func() {
			c.killLeader(t)
			r.awaitWrites(600)
			c.awaitReady(t, 3)
		})
	})

	r.requireSteadyWrites(r.stop())
	kept()
}

func (s *suite) scaleWithoutOperator(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	r.during(planned, "grow 3 to 5, operator killed", func() {
		c.whileKillingOperator(t, false, func() { c.resize(t, 5) })
	})
	c.oneCluster(t, 5, id)
	c.makeLeader(t, 4)
	r.during(planned, "shrink 5 to 3, operator killed", func() {
		c.whileKillingOperator(t, false, func() { c.resize(t, 3) })
	})
	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
	c.awaitVolumes(t, 3)
}

func (s *suite) allDeletedWithoutOperator(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)
	c.whileKillingOperator(t, false, func() {
		c.deleteAll(t)
		c.awaitReady(t, 3)
	})
	r.stop()
	kept()
}

func (s *suite) volumeDeletedWithoutOperator(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	r.during(lost, "follower's volume deleted, operator killed", func() {
		c.whileKillingOperator(t, false, func() { c.loseVolume(t, c.follower(t)) })
	})
	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
}

func (s *suite) firstMemberLostWithoutOperator(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	r.during(lost, "pod-0's volume deleted, operator killed", func() {
		c.whileKillingOperator(t, true, func() { c.loseVolume(t, 0) })
	})
	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
}
