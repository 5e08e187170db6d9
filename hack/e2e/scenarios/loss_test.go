package scenarios

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/load"
)

func splitWords(text string) []string { return strings.Fields(text) }

// leaderKilled kills the container of the leader under load.
func (s *suite) leaderKilled(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)
	r.during(lost, "leader's container killed", func() {
		c.killLeader(t)
		r.awaitWrites(600)
	})
	c.awaitReady(t, 3)
	r.requireSteadyWrites(r.stop())
	kept()
}

// killLeader kills the container of the leader and waits until it has restarted.
func (c cluster) killLeader(t *testing.T) {
	t.Helper()
	c.kill(t, c.leader(t))
}

// kill kills the containers of the given Pods at the same time and waits until they have restarted.
func (c cluster) kill(t *testing.T, pods ...string) {
	t.Helper()
	incarnations := map[string]uint64{}
	for _, p := range pods {
		// A member can lead before the kubelet has reported the container that the signal is sent to.
		c.kubectl(t, "wait", "-n", c.namespace, "pod/"+p, "--timeout=2m", "--for=jsonpath={.status.phase}=Running")

		before, err := c.k.Member(t.Context(), c.podNamed(p), admin.StatusOptions{})
		if err != nil {
			t.Fatal(err)
		}
		incarnations[p] = before.Incarnation
	}

	c.say("  SIGKILL to %v", pods)
	var all sync.WaitGroup
	for _, p := range pods {
		all.Go(func() {
			if err := c.dev.Signal(t.Context(), c.podNamed(p), "KILL"); err != nil {
				t.Error(err)
			}
		})
	}

	all.Wait()
	for _, p := range pods {
		c.until(t, p+" runs again", func(ctx context.Context) error {
			return c.checkRestarted(ctx, p, incarnations[p])
		})
	}
}

// checkRestarted returns nil if the member has restarted since the given incarnation.
func (c cluster) checkRestarted(ctx context.Context, pod string, before uint64) error {
	now, err := c.k.Member(ctx, c.podNamed(pod), admin.StatusOptions{})
	if err == nil && now.Incarnation == before {
		err = fmt.Errorf("it still has incarnation %d", now.Incarnation)
	}
	return err
}

// leader returns the member that reports itself as the leader with a quorum.
func (c cluster) leader(t *testing.T) string {
	t.Helper()
	leader := ""
	c.until(t, "a member leads", func(ctx context.Context) error {
		m, err := c.findLeader(ctx)
		leader = m.Name
		return err
	})
	return leader
}

// findLeader returns the status of the leader.
func (c cluster) findLeader(ctx context.Context) (admin.Status, error) {
	pods, err := c.k.Pods(ctx, c.namespace, api.LabelCluster+"="+c.name)
	if err != nil {
		return admin.Status{}, err
	}
	for _, p := range pods {
		m, err := c.k.Member(ctx, c.podNamed(p.Name), admin.StatusOptions{Quorum: true})
		if err == nil && m.Role == admin.RoleLeader && m.Quorate {
			return m, nil
		}
	}
	return admin.Status{}, fmt.Errorf("none of %d Pods leads", len(pods))
}

// allDeleted deletes all Pods at once under load.
func (s *suite) allDeleted(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)
	c.deleteAll(t)
	r.awaitWrites(300)
	c.awaitReady(t, 3)
	r.stop()
	kept()
}

// allKilled kills the containers of all members at the same time under load. No member can shut down in order, so every
// acknowledged write must already be on the disks.
func (s *suite) allKilled(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	before := c.members(t, 3, admin.StatusOptions{})
	r := c.load(t)
	c.say("  SIGKILL to all members")
	var all sync.WaitGroup

	for i := range before {
		all.Go(func() {
			if err := c.dev.Signal(t.Context(), c.pod(i), "KILL"); err != nil {
				t.Error(err)
			}
		})
	}

	all.Wait()
	r.awaitWrites(300)
	c.awaitReady(t, 3)
	r.stop()
	c.oneCluster(t, 3, id)

	for i, m := range c.members(t, 3, admin.StatusOptions{}) {
		if m.MemberID != before[i].MemberID || m.Incarnation <= before[i].Incarnation {
			t.Errorf("%s was member %s with incarnation %d, and is %s with %d",
				m.Name, before[i].MemberID, before[i].Incarnation, m.MemberID, m.Incarnation)
		}
	}
}

// ids returns the member IDs by ordinal.
func (c cluster) ids(t *testing.T, n int) []string {
	t.Helper()
	var all []string
	for _, m := range c.members(t, n, admin.StatusOptions{}) {
		all = append(all, m.MemberID)
	}
	return all
}

// requireSameIDs checks that the member IDs have not changed, so that no member has lost its data.
func (c cluster) requireSameIDs(t *testing.T, before []string) {
	t.Helper()
	if now := c.ids(t, len(before)); !slices.Equal(now, before) {
		t.Errorf("the members are %v, were %v: a member has lost its data", now, before)
	}
}

// samePods checks that no Pod was replaced.
func (c cluster) samePods(t *testing.T, before []string) {
	t.Helper()
	if now := c.uids(t); !slices.Equal(now, before) {
		t.Errorf("the Pods are %v, were %v", now, before)
	}
}

// deleteAll deletes all Pods and waits until new ones have replaced them.
func (c cluster) deleteAll(t *testing.T) {
	t.Helper()
	before := c.uids(t)
	c.say("  deleting all Pods")
	c.kubectl(t, "delete", "pods", "-n", c.namespace, "-l", api.LabelCluster+"="+c.name, "--wait=false")

	c.until(t, "all Pods are replaced", func(context.Context) error {
		for _, uid := range c.uids(t) {
			if slices.Contains(before, uid) {
				return fmt.Errorf("an old Pod is left")
			}
		}
		return nil
	})
}

func (c cluster) uids(t *testing.T) []string {
	t.Helper()
	pods, err := c.k.Pods(t.Context(), c.namespace, api.LabelCluster+"="+c.name)
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, p := range pods {
		all = append(all, string(p.UID))
	}
	return all
}

// volumeDeleted deletes a follower's Pod and volume under load. Writes continue, and the member returns with a new ID.
func (s *suite) volumeDeleted(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	r.during(lost, "follower's volume deleted", func() { c.loseVolume(t, c.follower(t)) })
	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
}

// follower returns the highest ordinal of a follower.
func (c cluster) follower(t *testing.T) int {
	t.Helper()
	if c.leader(t) == c.pod(2).Name {
		return 1
	}
	return 2
}

// loseVolume deletes the Pod and the volume of a member, and waits until the member has been replaced.
func (c cluster) loseVolume(t *testing.T, ordinal int) {
	t.Helper()
	old := c.members(t, 3, admin.StatusOptions{})[ordinal].MemberID
	pod := c.pod(ordinal).Name
	c.say("  deleting %s and its volume", pod)
	c.kubectl(t, "delete", "pvc", "-n", c.namespace, "data-"+pod, "--wait=false")
	c.kubectl(t, "delete", "pod", "-n", c.namespace, pod, "--wait=false")
	c.awaitReplaced(t, ordinal, old)
}

// awaitReplaced waits until a Pod runs a member with another ID, and the old ID has been removed from the membership.
func (c cluster) awaitReplaced(t *testing.T, ordinal int, old string) {
	t.Helper()
	pod := c.pod(ordinal).Name

	c.awaitState(t, pod+" is another member", func(live *api.RaftCluster) error {
		for _, m := range live.Status.Members {
			if m.ID == old {
				return fmt.Errorf("member %s is still there", old)
			}
		}
		return nil
	})

	c.awaitReady(t, 3)
	for _, m := range c.members(t, 3, admin.StatusOptions{}) {
		if m.Name == pod && m.MemberID == old {
			t.Errorf("%s still has the ID of the member that lost its disk", pod)
		}
		if m.Membership == nil || len(m.Membership.Members) != 3 {
			t.Errorf("%s has the membership %+v, want three members", m.Name, m.Membership)
			continue
		}
		for _, x := range m.Membership.Members {
			if x.ID == old || x.Suffrage != admin.SuffrageVoter {
				t.Errorf("%s has %s (%s) as %s in its membership", m.Name, x.Name, x.ID, x.Suffrage)
			}
		}
	}
}

// claimsDeleted deletes all claims while their Pods run, and asks for hibernation, which would lose all data. It then
// follows the advice in the status.
func (s *suite) claimsDeleted(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	s.client(t)
	before := c.ids(t, 3)
	pods := c.uids(t)
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "claims", Value: "kept"}); a.Error != "" {
		t.Fatal(a.Error)
	}

	// Without the pause, the operator would start to replace the first member at once.
	c.patch(t, `{"spec":{"paused":true}}`)
	c.awaitState(t, "paused", func(live *api.RaftCluster) error {
		if reason := condition(live, api.ConditionProgressing).Reason; reason != api.ReasonPaused {
			return fmt.Errorf("Progressing has the reason %s", reason)
		}
		return nil
	})
	c.kubectl(t, "delete", "pvc", "-n", c.namespace, "-l", api.LabelCluster+"="+c.name, "--wait=false")

	c.patch(t, `{"spec":{"paused":false,"replicas":0}}`)
	c.awaitReadyMessage(t, api.ReasonMemberUnhealthy, "hibernating would lose the quorum")
	c.samePods(t, pods)

	c.resize(t, 3)
	for ordinal, old := range before {
		c.awaitReplaced(t, ordinal, old)
	}
	c.oneCluster(t, 3, id)
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "claims"}); a.Value != "kept" {
		t.Errorf("read after all members were replaced = %+v, want the value \"kept\"", a)
	}
}

// firstMemberLost deletes pod-0 and its volume twice: first alone, and then together with all other Pods. The second
// time, pod-0 starts without data while no other member is reachable.
func (s *suite) firstMemberLost(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	r.during(lost, "pod-0's volume deleted", func() { c.loseVolume(t, 0) })
	c.oneCluster(t, 3, id)
	old := c.members(t, 3, admin.StatusOptions{})[0].MemberID

	r.during(outage, "and again, with all Pods", func() {
		c.say("  deleting all Pods and pod-0's volume")
		c.kubectl(t, "delete", "pvc", "-n", c.namespace, "data-"+c.pod(0).Name, "--wait=false")
		c.deleteAll(t)
		c.awaitReplaced(t, 0, old)
		r.awaitWrites(300)
	})

	r.stop()
	c.oneCluster(t, 3, id)
}
