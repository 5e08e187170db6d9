package plan

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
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
		follower, _ := find(at.seen.Pods, func(p Pod) bool { return p.Name != leader.Name })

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
			Persisted:   PersistedState{ClusterID: "c", Initialized: true},
			StatefulSet: &StatefulSet{Replicas: 1, Revision: "new"},
			Pods:        []Pod{x.pod},
			Claims:      []Claim{{Pod: "db-0"}},
			Refused:     map[Recreation]string{newPod("db-0"): "exceeded quota"},
		}

		step := Next(Spec{Name: "db", Replicas: 1}, seen, crashedAt)
		if _, deleted := step.Action.(DeletePod); deleted != x.deleted {
			t.Errorf("%s: step = %s, want DeletePod = %t", name, step, x.deleted)
		}
	}
}

// While a rolling update is stuck at db-1, db-0 and db-2 are the quorum. If they go down, they must get the chance to
// restart with their old template.
func TestDeadPodsDuringAStuckUpdate(t *testing.T) {
	const stuck = 1

	for name, x := range map[string]struct {
		change      func(seen *Observation) // is called after db-0 has crashed
		wantDeleted string
	}{
		"one member crashes": {
			change: func(*Observation) {},
		},
		"all nodes reboot": {
			change: func(seen *Observation) { crash(&seen.Pods[2], seen.Pods[0].UnreadySince) },
		},
		"the updated member runs, but cannot join": {
			change: func(seen *Observation) {
				seen.Pods[stuck].Running = true
				seen.Pods[stuck].Report = &admin.Status{Name: "db-1", State: admin.StateUnjoined}
			},
		},
		"the spec is edited again": {
			change:      func(seen *Observation) { seen.StatefulSet.Revision = "r3" },
			wantDeleted: "db-1",
		},
		"the spec is edited again, and the stuck Pod is being recreated": {
			change: func(seen *Observation) {
				seen.StatefulSet.Revision = "r3"
				seen.Pods = slices.Delete(seen.Pods, stuck, stuck+1)
			},
		},
		"the spec is reverted while no Pod is ready": {
			change: func(seen *Observation) {
				seen.StatefulSet.Revision = "r1"
				crash(&seen.Pods[2], seen.Pods[0].UnreadySince)
			},
			wantDeleted: "db-1",
		},
		"restarting the member fails too": {
			change:      func(seen *Observation) { seen.Pods[0].FailingFor = restartPatience + time.Second },
			wantDeleted: "db-0",
		},
		"the member was down before the update began": {
			change: func(seen *Observation) {
				seen.Pods[0].UnreadySince = seen.Persisted.Operation.StartTime.Add(-time.Second)
			},
			wantDeleted: "db-0",
		},
		"the updated Pod has become ready": {
			change:      func(seen *Observation) { seen.Pods[stuck].Ready = true },
			wantDeleted: "db-0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithStuckUpdate()
			seen := w.observe().seen
			crash(&seen.Pods[0], w.now)
			x.change(&seen)

			var deleted string
			if step, ok := deleteDeadPods(w.want, seen); ok {
				deleted = step.Member()
			}
			if deleted != x.wantDeleted {
				t.Errorf("deleted Pod = %q, want %q", deleted, x.wantDeleted)
			}
		})
	}
}

// crash changes p to a Pod whose member has stopped at the given time.
func crash(p *Pod, at time.Time) {
	p.Report = nil
	p.Ready = false
	p.Running = false
	p.UnreadySince = at
}
