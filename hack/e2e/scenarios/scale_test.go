package scenarios

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
)

// scale grows the cluster to five members and shrinks it back to three under load.
func (s *suite) scale(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	before := c.members(t, 3, admin.StatusOptions{})
	events := len(s.seen.Events(0))
	statuses := len(s.seen.Of(home, name, 0))
	r := c.load(t)
	r.during(planned, "grow 3 to 5", func() { c.resize(t, 5) })
	r.awaitWrites(300)
	grown := c.jointIndexes(t, 5, before[0].Membership.Index)
	if len(grown) != 1 {
		t.Errorf("growing needed the joint changes at %v, want one", grown)
	}

	r.during(planned, "transfer to the last", func() { c.makeLeader(t, 4) }) // so that the leader must be removed
	now := c.members(t, 5, admin.StatusOptions{})
	r.during(planned, "shrink 5 to 3, the leader leaves", func() { c.resize(t, 3) })
	r.awaitWrites(300)
	if shrunk := c.jointIndexes(t, 3, now[0].Membership.Index); len(shrunk) != 1 {
		t.Errorf("shrinking needed the joint changes at %v, want one", shrunk)
	}

	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
	c.awaitVolumes(t, 3)
	checkLooksRoutine(t, s.seen.Of(home, name, statuses))

	recorded := lines(s.seen.Events(events))
	for _, reason := range []string{api.EventScaleUp, api.EventScaleDown} {
		if n := strings.Count(recorded, reason+": "); n != 1 {
			t.Errorf("the event %s was recorded %d times", reason, n)
		}
	}
}

// checkLooksRoutine checks that none of the recorded statuses reports a problem. It logs each change of the columns
// that kubectl get shows.
func checkLooksRoutine(t *testing.T, recorded []*api.RaftCluster) {
	t.Helper()

	previous := ""
	for _, live := range recorded {
		columns := fmt.Sprintf("desired %d, ready %d, leader %s, reason %s",
			live.DesiredReplicas(), live.Status.ReadyReplicas, live.Status.Leader, live.Status.Reason)
		if columns != previous {
			t.Log(columns)
			previous = columns
		}

		degraded := condition(live, api.ConditionDegraded)
		if degraded.Status == "True" && degraded.Reason != api.ReasonRestoring {
			t.Errorf("Degraded is True (%s: %s), want False: %s", degraded.Reason, degraded.Message, kube.Brief(live))
		}
		for _, c := range live.Status.Conditions {
			if c.Reason == api.ReasonMemberUnhealthy || c.Reason == api.ReasonQuorumLost {
				t.Errorf("%s reports %s (%s), want no failure: %s", c.Type, c.Reason, c.Message, kube.Brief(live))
			}
		}
	}
}

// resize scales with kubectl scale and waits with kubectl wait. When that returns, the cluster must have the new size:
// Ready must not be based on a status from before the change.
func (c cluster) resize(t *testing.T, to int32) {
	t.Helper()
	c.kubectl(t, "scale", "-n", c.namespace, "raftcluster/"+c.name, fmt.Sprintf("--replicas=%d", to))
	c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Ready", "raftcluster/"+c.name, "--timeout=4m")
	if live := c.get(t); live.Status.VotingMembers != to || live.Status.Replicas != to {
		t.Errorf("kubectl wait returned although the cluster is not Ready with %d voters: %s", to, kube.Brief(live))
	}
	c.awaitReady(t, to)
}

// makeLeader transfers leadership to a member.
func (c cluster) makeLeader(t *testing.T, ordinal int) {
	t.Helper()
	to := c.members(t, ordinal+1, admin.StatusOptions{})[ordinal]
	c.until(t, to.Name+" leads", func(ctx context.Context) error {
		leader := c.leader(t)
		if leader == to.Name {
			return nil
		}
		request := admin.TransferRequest{ClusterID: to.ClusterID, To: to.MemberID}
		if err := c.k.Transfer(ctx, c.podNamed(leader), request); err != nil {
			return err
		}
		return fmt.Errorf("%s leads", leader)
	})
}

// awaitVolumes waits until the given number of volumes is left. The volumes of removed members are deleted.
func (c cluster) awaitVolumes(t *testing.T, want int) {
	t.Helper()
	c.until(t, fmt.Sprintf("%d volumes are left", want), func(ctx context.Context) error {
		text, err := c.k.Run(ctx, c.k.Kubectl, "get", "pvc", "-n", c.namespace, "-l", api.LabelCluster+"="+c.name, "-o",
			"jsonpath={.items[*].metadata.name}")
		if err == nil && len(slices.DeleteFunc(splitWords(text), func(s string) bool { return s == "" })) != want {
			err = fmt.Errorf("the volumes are %s", text)
		}
		return err
	})
}

// jointIndexes returns the log indexes after behind at which the members' output reports a joint configuration.
func (c cluster) jointIndexes(t *testing.T, n int, behind uint64) []uint64 {
	t.Helper()
	var at []uint64
	heard := false
	for i := range n {
		for _, entry := range c.logs(t, c.pod(i)) {
			if entry.Message != "membership changed" || entry.Index <= behind {
				continue
			}
			heard = true
			if entry.Joint && !slices.Contains(at, entry.Index) {
				at = append(at, entry.Index)
			}
		}
	}

	if !heard {
		t.Errorf("no member has logged a membership change after index %d", behind)
	}
	return at
}

// entry is the part of a member's log message that is used here.
type entry struct {
	Message   string `json:"msg"`
	Direction string `json:"direction"`
	Index     uint64 `json:"index"`
	Joint     bool   `json:"joint"`
	Error     string `json:"error"`
}

// logs returns the JSON messages in a Pod's log.
func (s *suite) logs(t *testing.T, p kube.Pod) []entry {
	t.Helper()
	lines, err := s.k.Logs(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}

	var all []entry
	for _, line := range lines {
		var e entry
		if json.Unmarshal([]byte(line), &e) == nil {
			all = append(all, e)
		}
	}

	return all
}
