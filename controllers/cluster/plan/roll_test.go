package plan

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// The message distinguishes a lagging follower, which only needs time, from a follower that does not reply, which may
// need the user's attention.
func TestMessageForUnhealthyFollower(t *testing.T) {
	for want, active := range map[string]bool{
		"has not caught up": true,
		"gets no replies":   false,
	} {
		w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
		w.startCluster()
		at := w.observe()
		leader, _ := at.seen.Leader()
		follower, _ := model.Find(at.seen.Pods, func(p Pod) bool { return p.Name != leader.Name })

		for i, p := range leader.Report.Progress {
			if p.ID == follower.Report.MemberID {
				leader.Report.Progress[i] = admin.Progress{ID: p.ID, Active: active, Mode: "probe"}
			}
		}

		step := w.next(at)
		if step.Acts() {
			t.Errorf("step = %s, want no action", step)
		}
		if !strings.Contains(step.Message, want) {
			t.Errorf("message = %q, want it to contain %q", step.Message, want)
		}
	}
}

// The status mentions a failing sidecar, both if it blocks a rolling update and if it fails afterwards.
func TestFailingSidecarIsReported(t *testing.T) {
	for _, updating := range []bool{true, false} {
		w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
		w.startCluster()
		at := w.observe()
		at.seen.Pods[2].Ready = false
		at.seen.Pods[2].NotReadyReason = "container proxy stopped"
		if updating {
			at.seen.Pods[1].Revision = "old"
		}

		step := w.next(at)
		if step.Acts() {
			t.Errorf("updating %t: step = %s, want no action", updating, step)
		}
		if want := "container proxy stopped"; !strings.Contains(step.Message, want) {
			t.Errorf("updating %t: message = %q, want it to contain %q", updating, step.Message, want)
		}
	}
}

// A dead Pod is deleted even if the quota is full, because the deletion makes room for its successor. That does not
// hold if the successor is larger. In that case, a member that has merely crashed must get the chance to restart.
func TestDeadPodUnderFullQuota(t *testing.T) {
	crashedAt := time.Unix(1, 0)
	for name, x := range map[string]struct {
		pod     Pod
		deleted bool
	}{
		"its image is missing":                         {Pod{}, true},
		"it has never run, and the template is larger": {Pod{SuccessorIsLarger: true}, true},
		"its image crashes":                            {Pod{CrashedAt: crashedAt}, true},
		"it is out of memory, and the limit is raised": {Pod{CrashedAt: crashedAt, SuccessorIsLarger: true}, false},
	} {
		x.pod.Name = "db-0"
		seen := Observation{
			Persisted:   model.PersistedState{ClusterID: "c", Initialized: true},
			StatefulSet: &model.StatefulSet{Replicas: 1, Revision: "new"},
			Pods:        []Pod{x.pod},
			Claims:      []Claim{{Pod: "db-0"}},
			Refused:     map[model.Recreation]string{model.NewPod("db-0"): "exceeded quota"},
		}

		step := Next(Spec{Name: "db", Replicas: 1}, seen, crashedAt)
		if _, deleted := step.Action.(model.DeletePod); deleted != x.deleted {
			t.Errorf("%s: step = %s, want DeletePod = %t", name, step, x.deleted)
		}
	}
}

// The member that was restarted last has a new IP address, which some members may not have learned from DNS yet.
func TestLeadershipGoesToAMemberThatAllCanReach(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 5})
	w.startCluster()
	seen := w.observe().seen
	leader, _ := seen.Leader()
	followers := model.Without(leader.Membership().Voters(), []string{leader.Report.MemberID})

	target := func() Pod {
		return transferLeadership(seen, leader, followers, Step{}).Action.(model.TransferLeadership).To
	}
	usual := target()

	other, _ := model.Find(seen.Pods, func(p Pod) bool { return p.Name != leader.Name && p.Name != usual.Name })
	other.Report.Disconnected = []string{usual.Report.MemberID}
	if got := target(); got.Name == usual.Name {
		t.Errorf("target = %s, want another member, because %s cannot reach it", got.Name, other.Name)
	}

	other.Report.Disconnected = nil
	usual.Report.Disconnected = model.Without(followers, []string{usual.Report.MemberID})
	if s := transferLeadership(seen, leader, followers, Step{}); !s.Waiting() {
		t.Errorf("%s can reach no other follower, but the step is: %s", usual.Name, s.Message)
	}

	leader.Report.Open = false // a transfer then does not wait
	if got := target(); got.Name == usual.Name {
		t.Errorf("target = %s, want another member, because it cannot reach the other followers", got.Name)
	}
}

// If the two followers cannot reach each other, either one as leader would cut off the other's clients, and the restart
// of the old leader would then end the quorum.
func TestLeaderStaysUntilItsFollowersAreConnected(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
	w.startCluster()
	seen := w.observe().seen
	leader, _ := seen.Leader()
	followers := model.Without(leader.Membership().Voters(), []string{leader.Report.MemberID})
	a, _ := seen.PodOfMember(followers[0])
	b, _ := seen.PodOfMember(followers[1])

	a.Report.Disconnected = []string{b.Report.MemberID}
	s := transferLeadership(seen, leader, followers, Step{})
	if !s.Waiting() || !strings.Contains(s.Message, a.Name) || !strings.Contains(s.Message, b.Name) {
		t.Errorf("the step is %T (%s), want a wait that names %s and %s", s.Action, s.Message, a.Name, b.Name)
	}

	// A member that leaves the cluster holds up nothing.
	if s := transferLeadership(seen, leader, followers[:1], Step{}); s.Waiting() {
		t.Errorf("%s does not stay, but the transfer waits: %s", b.Name, s.Message)
	}

	// Neither does the missing connection if the leader has no clients to lose.
	leader.Report.Open = false
	if s := transferLeadership(seen, leader, followers, Step{}); s.Waiting() {
		t.Errorf("the cluster is not open to clients, but the transfer waits: %s", s.Message)
	}
}
