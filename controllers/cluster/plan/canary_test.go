package plan

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The rule deleteDeadPods replaces a Pod that has an outdated template and no running member. However, a Pod whose
// template has worked is kept until the new template has passed on another Pod, the canary (see canary.go).
//
// In every case, a rolling update from the template r1 to r2 is stuck at the canary db-1, which does not start. db-0
// and db-2 still have r1 and are the quorum. Then db-0 crashes. Unless wantDeleted names a Pod, the planner must
// delete nothing, so that db-0 can restart with its old template.
func TestDeadPodsDuringAStuckUpdate(t *testing.T) {
	const stuck = 1 // the ordinal of the canary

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
			change: func(seen *Observation) { startWithoutQuorum(&seen.Pods[stuck]) },
		},
		// The stuck Pod has never worked, so nothing is lost by trying the next template on it.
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
		"a pause has cleared the operation": {
			change: func(seen *Observation) { seen.Persisted.Operation = nil },
		},
		"the member was updated successfully just before": {
			change: func(seen *Observation) { seen.Pods[0].CreatedAt = seen.Pods[stuck].CreatedAt },
		},
		"the updated Pod is ready only between the crashes of its sidecar": {
			change: func(seen *Observation) {
				startWithoutQuorum(&seen.Pods[stuck])
				seen.Pods[stuck].HasBeenReady = true
				seen.Pods[stuck].SidecarFailing = true
			},
		},
		// The canary has been ready, so the new template has passed.
		"the updated member was ready until it lost the quorum": {
			change: func(seen *Observation) {
				startWithoutQuorum(&seen.Pods[stuck])
				seen.Pods[stuck].HasBeenReady = true
			},
			wantDeleted: "db-0",
		},
		"a member that cannot join is recreated after the crash": {
			change: func(seen *Observation) {
				startWithoutQuorum(&seen.Pods[stuck])
				seen.Pods[stuck].CreatedAt = seen.Pods[0].UnreadySince.Add(time.Second)
			},
		},
		// The canary has never been ready, but it has had no other member with which to form a quorum.
		"a corrected template runs the only member": {
			change: func(seen *Observation) {
				crash(&seen.Pods[2], seen.Pods[0].UnreadySince)
				startWithoutQuorum(&seen.Pods[stuck])
				seen.Pods[stuck].CreatedAt = seen.Pods[0].UnreadySince.Add(time.Second)
			},
			wantDeleted: "db-0",
		},
		// No Pod has the new template, so db-0 becomes the canary.
		"all members have failed before the update": {
			change: func(seen *Observation) {
				crash(&seen.Pods[2], seen.Pods[0].UnreadySince)
				seen.Pods[stuck].Revision = "r1"
				seen.Pods[stuck].HasBeenReady = true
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

// A template can run members that never join, for example with a wrong DNS setting. If a node drain gives it to a
// second Pod, the quorum is lost, and reverting the spec must bring it back.
func TestRevertReplacesMembersThatNeverJoined(t *testing.T) {
	for name, x := range map[string]struct {
		change      func(seen *Observation)
		wantDeleted bool
	}{
		"two Pods have never been ready": {
			change:      func(*Observation) {},
			wantDeleted: true,
		},
		"the Pods have been ready": {
			change: func(seen *Observation) {
				seen.Pods[1].HasBeenReady = true
				seen.Pods[2].HasBeenReady = true
			},
		},
		"their claims are being deleted": {
			change: func(seen *Observation) {
				seen.Claims[1].Terminating = true
				seen.Claims[2].Terminating = true
			},
		},
		"the new Pods would be rejected": {
			change: func(seen *Observation) {
				seen.Refused = map[model.Recreation]string{
					model.NewPod("db-1"): "denied",
					model.NewPod("db-2"): "denied",
				}
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			// The quorum is lost. db-1 and db-2 have never been ready, and have a template that is no longer wanted.
			w := newStartedWorld(1)
			w.currentGroup().leader = ""
			seen := w.observe().seen
			for _, n := range []int{1, 2} {
				seen.Pods[n].Revision = "reverted"
				seen.Pods[n].HasBeenReady = false
			}
			x.change(&seen)

			step := Next(w.want, seen, w.now)
			if _, deleted := step.Action.(model.DeletePod); deleted != x.wantDeleted {
				t.Errorf("step = %s, want DeletePod = %t", step, x.wantDeleted)
			}
		})
	}
}

// Five members keep their quorum if one crashes during a stuck update, so the rolling update could replace its Pod too.
// It must not, because the only Pod with the new template, the canary, has not shown that the template works.
func TestUpdateOfFiveMembersWaitsForACanaryThatCannotJoin(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 5})
	w.startCluster()
	w.template("r2", true) // its Pods never start, so the update gets stuck at db-4
	for range 20 {
		w.tick()
		w.reconcile()
	}

	w.pods[2].running = false // db-2 crashes
	at := w.observe()
	leader, _ := at.seen.Leader()

	// The canary now runs as a member of this cluster, but cannot reach the other members.
	canary := &at.seen.Pods[4]
	startWithoutQuorum(canary)
	canary.Report.MemberID = w.claims[4].member
	canary.Report.ClusterID = leader.Report.ClusterID
	canary.Report.Unhealthy = &admin.Unhealthy{Cause: admin.CauseNetwork}

	if step := w.next(at); step.Acts() {
		t.Errorf("step = %s, want a wait until the kubelet has restarted db-2", step)
	}
}

// crash changes p to a Pod whose member has stopped at the given time.
func crash(p *Pod, at time.Time) {
	p.Report = nil
	p.Ready = false
	p.Running = false
	p.UnreadySince = at
}

// startWithoutQuorum changes p to a Pod whose member runs and answers the operator, but is not ready.
func startWithoutQuorum(p *Pod) {
	p.Running = true
	p.Report = &admin.Status{Name: p.Name, State: admin.StateJoined}
}

// newWorldWithMinReady returns a running cluster with the default spec.minReadySeconds, whose template has just changed
// from r1 to r2. It also returns a function that counts the Pods with a revision.
func newWorldWithMinReady() (w *world, count func(revision string) int) {
	w = newStartedWorld(1)
	w.want.MinReady = api.DefaultMinReadySeconds * time.Second
	w.template("r2", false)

	return w, func(revision string) (n int) {
		for _, p := range w.pods {
			if p != nil && p.revision == revision {
				n++
			}
		}
		return n
	}
}

// A sidecar fails 15 s after the first Pod has got it. It must reach no other Pod, and reverting it must not wait.
func TestSidecarThatFailsLateReachesOnePod(t *testing.T) {
	w, count := newWorldWithMinReady()
	w.runUntil(maxIterations, func() bool { return count("r2") == 1 })
	w.runFor(15)
	w.unreadyRevision = "r2"
	w.runFor(100)
	if got := count("r2"); got != 1 {
		t.Fatalf("%d Pods have the failing sidecar, want 1", got)
	}

	w.template("r1", false)
	if !w.runUntil(10, func() bool { return count("r1") == 3 }) {
		t.Error("the failed Pod was not rolled back within 10 s")
	}
	w.requireDone(t)
}

// A working template reaches all Pods, with a delay between each two of them that does not count as a lack of progress.
func TestUpdateWaitsBetweenWorkingPods(t *testing.T) {
	w, count := newWorldWithMinReady()
	w.want.ProgressDeadline = w.want.MinReady
	began := w.now
	for count("r2") < 3 && w.now.Sub(began) < 3*w.want.MinReady {
		w.tick()
		if step := w.reconcile(); step.Stalled != "" {
			t.Fatalf("step = %s, want it not to be stalled", step)
		}
	}

	if took := w.now.Sub(began); took < 2*w.want.MinReady || took >= 3*w.want.MinReady {
		t.Errorf("the update took %v, want two delays of %v", took, w.want.MinReady)
	}
	w.requireDone(t)
}

func TestRepairsAndRollbacksDoNotWaitForMinReady(t *testing.T) {
	for name, x := range map[string]struct {
		updated  int // the number of Pods that get r2 before the change
		change   func(w *world)
		revision string // the revision that all Pods must then get without a delay
	}{
		"an unfinished update is reverted": {2, func(w *world) { w.template("r1", false) }, "r1"},
		"the old Pods are not ready":       {1, func(w *world) { w.unreadyRevision = "r1" }, "r2"},
		"a failure in all Pods is reverted": {3, func(w *world) {
			w.unreadyRevision = "r2"
			w.template("r1", false)
		}, "r1"},
	} {
		w, count := newWorldWithMinReady()
		w.runUntil(maxIterations, func() bool { return count("r2") == x.updated })
		x.change(w)
		if !w.runUntil(api.DefaultMinReadySeconds-1, func() bool { return count(x.revision) == 3 }) {
			t.Errorf("%s: %d Pods have %s, want 3", name, count(x.revision), x.revision)
		}
		w.requireDone(t)
	}
}

// Between two crashes of a sidecar, its Pod is ready and gets clients, but the cluster is not healthy.
func TestSidecarBetweenTwoCrashesDegradesTheCluster(t *testing.T) {
	w := newStartedWorld(1)
	at := w.observe()
	for i := range at.seen.Pods {
		at.seen.Pods[i].SidecarFailing = true
		at.seen.Pods[i].NotReadyReason = "container proxy has just been restarted"
	}

	status := checkDegraded(t, at, w, metav1.ConditionTrue)
	if !meta.IsStatusConditionTrue(status.Conditions, api.ConditionAvailable) {
		t.Error("Available is not True, although the Service has endpoints")
	}
	if meta.IsStatusConditionTrue(status.Conditions, api.ConditionReady) {
		t.Error("Ready is True, although the sidecars are failing")
	}
}
