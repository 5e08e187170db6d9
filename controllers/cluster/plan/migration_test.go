package plan

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// newWorldAfterCutOver returns a world whose first member has just become the only voter, and that the operator has
// initialized because of a migration.
func newWorldAfterCutOver(t *testing.T, replicas int32) *world {
	t.Helper()
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Namespace: "shop", Replicas: replicas})
	if !w.runUntil(maxIterations, func() bool { return len(w.groups) > 0 && w.groups[0].leader != "" }) {
		t.Fatal("the first member has not become the leader")
	}

	w.want.Migration = &Migration{CutOver: true}
	if step := w.reconcile(); step.Event != api.EventMigrated {
		t.Fatalf("step = %s, want the end of the migration", step)
	}
	w.want.Migration = nil // as in package observe
	return w
}

// The world reports a violation if a cluster of three opens with one voter. A cluster of one has nothing to wait for.
func TestMigratedClusterOpensWithAllVoters(t *testing.T) {
	for _, replicas := range []int32{1, 3} {
		w := newWorldAfterCutOver(t, replicas)
		status := &api.MigrationStatus{Phase: "Following"}
		isComplete := func() bool {
			status = migrationStatus(w.want, w.observe().seen, status)
			return status.Phase == api.PhaseComplete
		}
		if !w.runUntil(maxIterations, isComplete) {
			t.Fatalf("%d replicas: phase = %s, want Complete", replicas, status.Phase)
		}

		if w.serving == nil {
			t.Fatalf("%d replicas: the migration is Complete before the cluster serves clients", replicas)
		}
		if got := len(w.serving.membership.Voters()); got != int(replicas) {
			t.Errorf("the cluster has opened with %d voters, want %d", got, replicas)
		}
		w.requireDone(t)
	}
}

// If the other members cannot join, the status explains how to end the downtime, and that remedy works.
func TestMigratedClusterOpensAfterScalingDown(t *testing.T) {
	w := newWorldAfterCutOver(t, 3)
	w.unreachable[1] = true
	w.runFor(30)

	const want = "the new cluster opens to clients once 3 members have joined; if they cannot join, scale it down: " +
		"kubectl scale raftcluster -n shop db --replicas=1"
	at := w.observe()
	if step := w.next(at); strings.Contains(step.Message, "scale it down") {
		t.Errorf("message = %q, want no advice while the members may still be starting", step.Message)
	}

	at.seen.Pods[1].RunningFor = 2 * contactPatience
	if step := w.next(at); !strings.Contains(step.Message, want) {
		t.Errorf("message = %q, want it to contain %q", step.Message, want)
	}

	w.want.Replicas = 1
	w.requireDone(t)
}

// A healthy cut-over has no leader for a moment. The status advises deleting the cluster only if that lasts.
func TestCutOverAdvisesDeletionOnlyWhenOverdue(t *testing.T) {
	for name, change := range map[string]func(first *Pod){
		"the first member does not respond": func(p *Pod) { p.Report = nil },
		"the first member is not elected yet": func(p *Pod) {
			p.Report.Role = admin.RoleFollower
			p.Report.Quorate = false
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Namespace: "shop", Replicas: 3})
			if !w.runUntil(maxIterations, func() bool { return len(w.groups) > 0 && w.groups[0].leader != "" }) {
				t.Fatal("the first member has not become the leader")
			}
			w.want.Migration = &Migration{CutOver: true}

			seen := w.observe().seen
			change(&seen.Pods[0])
			seen.Persisted.Operation = &api.Operation{
				Type:             api.OperationMigrate,
				StartTime:        statusTime(w.now.Add(-time.Hour)),
				LastProgressTime: statusTime(w.now),
			}

			for _, elapsed := range []time.Duration{0, time.Second, contactPatience / 2, 2 * contactPatience} {
				now := w.now.Add(elapsed)
				step := Next(w.want, seen, now)
				seen.Persisted.Operation = operation(w.want, seen, step, now)

				got, want := strings.Contains(step.Message, "delete the RaftCluster"), elapsed > contactPatience
				if got != want {
					t.Errorf("after %v: message = %q, want advice to delete: %t", elapsed, step.Message, want)
				}
			}
		})
	}
}
