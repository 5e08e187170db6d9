package scenarios

import (
	"context"
	"fmt"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/kube"
)

// mostUnseated limits how often the leader is killed in one scenario. The kubelet increases its delay before each
// restart, and the quorum is lost if two of three members wait at the same time.
const mostUnseated = 2

// whileKillingLeaders runs order and kills the leader's container at new steps of it.
func (c cluster) whileKillingLeaders(t *testing.T, order func()) {
	t.Helper()
	c.killingAtEachStep(t, mostUnseated, false, order, c.killLeaderAt)
}

// killLeaderAt kills the leader's container, if there is a leader, and waits until that member is ready again.
func (c cluster) killLeaderAt(ctx context.Context, moment string) (bool, error) {
	leader, err := c.findLeader(ctx)
	if err != nil {
		return false, ctx.Err() // no leader at the moment
	}

	c.say("  SIGKILL to the leader %s: %s", leader.Name, moment)
	if err := c.dev.Signal(ctx, c.podNamed(leader.Name), "KILL"); err != nil {
		c.say("  the process was not running: %v", err) // because it was being replaced
		return false, ctx.Err()
	}

	// Do not wait longer: the Pod may be removed by the operation.
	const enough = 40 * time.Second
	err = kube.Wait(enough, c.out).For(leader.Name+" is ready again").Until(ctx, func(ctx context.Context) error {
		now, err := c.k.Member(ctx, c.podNamed(leader.Name), admin.StatusOptions{})
		if err == nil && ((now.Incarnation == leader.Incarnation && now.MemberID == leader.MemberID) || !now.Ready) {
			err = fmt.Errorf("incarnation %d, ready %v", now.Incarnation, now.Ready)
		}
		return err
	})
	if err != nil {
		c.say("  %v", err)
	}

	return true, ctx.Err()
}

func (s *suite) scaleKillingLeaders(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	r.during(lost, "grow 3 to 5, leader killed", func() { c.whileKillingLeaders(t, func() { c.resize(t, 5) }) })
	r.awaitWrites(300)
	c.oneCluster(t, 5, id)
	c.awaitVolumes(t, 5)

	c.makeLeader(t, 4)
	r.during(lost, "shrink 5 to 3, leader killed", func() { c.whileKillingLeaders(t, func() { c.resize(t, 3) }) })
	r.awaitWrites(300)
	r.stop()
	c.oneCluster(t, 3, id)
	c.awaitVolumes(t, 3)
}

func (s *suite) rollKillingLeaders(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)
	r.during(outage, "roll, leader killed", func() {
		c.whileKillingLeaders(t, func() { c.rollPods(t, fmt.Sprintf("unseated-%d", c.runs)) })
	})
	r.awaitWrites(300)
	r.stop()
	kept()
}

func (s *suite) rollWithoutOperator(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)
	r.during(planned, "roll, operator killed", func() {
		c.whileKillingOperator(t, false, func() { c.rollPods(t, fmt.Sprintf("disturbed-%d", c.runs)) })
	})
	r.requireSteadyWrites(r.stop())
	kept()
}
