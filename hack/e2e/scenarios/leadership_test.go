package scenarios

import (
	"fmt"
	"testing"
)

func (s *suite) followerKilled(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)
	r.during(lost, "follower's container killed", func() {
		c.kill(t, c.pod(c.follower(t)).Name)
		r.awaitWrites(600)
	})
	c.awaitReady(t, 3)
	r.requireSteadyWrites(r.stop())
	kept()
}

// transfer moves leadership to every member in turn, and back to the first.
func (s *suite) transfer(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	for _, to := range []int{0, 1, 2, 0} {
		r.during(planned, fmt.Sprintf("transfer to member %d", to), func() {
			c.makeLeader(t, to)
			r.awaitWrites(200)
		})
	}

	r.requireSteadyWrites(r.stop())
	c.awaitReady(t, 3)
	c.oneCluster(t, 3, id)
}

// leaderDeleted deletes the leader's Pod three times. On SIGTERM, a leader transfers leadership before it exits.
func (s *suite) leaderDeleted(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)
	for range 3 {
		r.during(planned, "leader's Pod deleted", func() {
			leader := c.leader(t)
			c.say("  deleting %s", leader)
			c.kubectl(t, "delete", "pod", "-n", c.namespace, leader)
			c.awaitReady(t, 3)
		})
	}

	r.requireSteadyWrites(r.stop())
	kept()
}
