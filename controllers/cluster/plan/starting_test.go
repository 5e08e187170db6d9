package plan

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A member that the operator has just created or restarted looks like a failed member. These tests check that the
// condition Degraded distinguishes the two (see model/starting.go): it stays False while such a starting member behaves
// normally, and becomes True for any real failure. The tests use a simulated cluster (see world_test.go), in which
// w.template(name, true) starts a rolling update to a template whose Pods never start.

// newStartedWorld returns a simulated cluster of three healthy members, in which membership changes take time.
func newStartedWorld(seed uint64) *world {
	w := newWorld(rand.New(rand.NewPCG(seed, seed)), Spec{Name: "db", Namespace: "shop", Replicas: 3})
	w.startCluster()
	w.delays = true
	return w
}

// currentStatus returns the status that the next reconcile would write.
func (w *world) currentStatus() *api.RaftClusterStatus {
	at := w.observe()
	status := &api.RaftClusterStatus{}
	Describe(status, 1, at.want, at.seen, w.next(at), w.now)
	return status
}

func TestRoutineOperationsReportNoFailure(t *testing.T) {
	for seed := range uint64(50) {
		w := newStartedWorld(seed)

		for _, operation := range []struct {
			name  string
			begin func()
		}{
			{"scale out", func() { w.want.Replicas = 5 }},
			{"scale in", func() { w.want.Replicas = 3 }},
			{"rolling update", func() { w.template("r2", false) }},
			{"hibernate", func() { w.want.Replicas = 0 }},
			{"resume", func() { w.want.Replicas = 3 }},
			{"hibernate again", func() { w.want.Replicas = 0 }},
			{"resume with fewer members", func() { w.want.Replicas = 2 }},
			{"rolling update of two members", func() { w.template("r3", false) }},
			{"scale in to one member", func() { w.want.Replicas = 1 }},
			{"rolling update of one member", func() { w.template("r4", false) }},
		} {
			operation.begin()

			done := false
			for i := 0; i < 200 && !done; i++ {
				w.tick()
				status := w.currentStatus()
				degraded := meta.FindStatusCondition(status.Conditions, api.ConditionDegraded)
				if degraded.Status != metav1.ConditionFalse {
					t.Fatalf("seed %d, %s: Degraded = %+v, want False", seed, operation.name, degraded)
				}
				for _, c := range status.Conditions {
					if c.Reason == api.ReasonMemberUnhealthy || c.Reason == api.ReasonQuorumLost {
						t.Fatalf("seed %d, %s: condition = %+v, want no failure", seed, operation.name, c)
					}
				}
				done = w.reconcile().Done()
			}
			if !done {
				t.Fatalf("seed %d: %s has not finished after 200 reconciles", seed, operation.name)
			}
		}
	}
}

func TestFailuresDuringARollingUpdateShowAtOnce(t *testing.T) {
	const restarted, other = 4, 2 // the ordinals of the Pod that is updated first, and of another follower

	for name, fail := range map[string]func(*world){
		"another member stops":               func(w *world) { w.pods[other].running = false },
		"the disk of another member freezes": func(w *world) { w.toggleFreeze(other) },
		"another Pod is deleted":             func(w *world) { w.pods[other] = nil },
		"the new Pod crashes":                func(w *world) { w.pods[restarted].crashedAt = w.now },
		"the new Pod cannot be scheduled":    func(w *world) { w.pods[restarted].unscheduled = true },
		"the node of the new Pod is lost":    func(w *world) { w.togglePower(restarted) },
		"the progress deadline passes":       func(w *world) { w.now = w.now.Add(model.DefaultDeadline + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			// The Pods of the new template never start, so the update keeps waiting for the first one.
			w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Namespace: "shop", Replicas: 5})
			w.startCluster()
			w.template("r2", true)
			for range 20 {
				w.tick()
				w.reconcile()
			}

			before := meta.FindStatusCondition(w.currentStatus().Conditions, api.ConditionDegraded)
			if before.Status != metav1.ConditionFalse || before.Reason != api.ReasonMemberStarting {
				t.Fatalf("before the failure: Degraded = %+v, want False with the reason MemberStarting", before)
			}

			fail(w)
			after := meta.FindStatusCondition(w.currentStatus().Conditions, api.ConditionDegraded)
			if after.Status != metav1.ConditionTrue {
				t.Errorf("after the failure: Degraded = %+v, want True", after)
			}
		})
	}
}

// The other members could elect a leader, so the restarted member does not explain the outage.
func TestQuorumLossDuringARollingUpdateIsNotRoutine(t *testing.T) {
	w := newStartedWorld(1)
	w.template("r2", true)
	w.runFor(20)

	at := w.observe()
	for _, p := range at.seen.Pods {
		if p.Report != nil {
			p.Report.Role = admin.RoleFollower
			p.Report.Quorate = false
		}
	}
	if step := w.next(at); step.Reason != api.ReasonQuorumLost {
		t.Errorf("step = %+v, want the reason QuorumLost", step)
	}
}

// The members that join after a restore in place have not failed, although the cluster was initialized before.
func TestJoiningAfterARestoreIsRoutine(t *testing.T) {
	w := newStartedWorld(1)
	w.requestRestore()
	w.runFor(5)
	w.confirmRestore()

	restored := false
	for range 200 {
		w.tick()
		w.reconcile()
		degraded := meta.FindStatusCondition(w.currentStatus().Conditions, api.ConditionDegraded)
		restored = restored || degraded.Reason == api.ReasonRestoring
		if degraded.Status == metav1.ConditionTrue && degraded.Reason != api.ReasonRestoring {
			t.Fatalf("Degraded = %+v, want no failure", degraded)
		}
	}

	if !restored {
		t.Error("the restore has not begun")
	}
	w.requireDone(t)
}

// While the only member is restarted, Available is False. Its reason tells a routine restart from a lost quorum.
func TestFailureOfTheOnlyMemberShowsAtOnce(t *testing.T) {
	for name, fail := range map[string]func(*world){
		"the new Pod crashes":             func(w *world) { w.pods[0].crashedAt = w.now },
		"the new Pod cannot be scheduled": func(w *world) { w.pods[0].unscheduled = true },
		"the progress deadline passes":    func(w *world) { w.now = w.now.Add(model.DefaultDeadline + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Namespace: "shop", Replicas: 1})
			w.startCluster()
			w.template("r2", true)
			for range 20 {
				w.tick()
				w.reconcile()
			}

			requireUnavailable := func(reason string) {
				t.Helper()
				available := meta.FindStatusCondition(w.currentStatus().Conditions, api.ConditionAvailable)
				if available.Status != metav1.ConditionFalse || available.Reason != reason {
					t.Fatalf("Available = %+v, want False with the reason %s", available, reason)
				}
			}
			requireUnavailable(api.ReasonMemberStarting)
			fail(w)
			requireUnavailable(api.ReasonQuorumLost)
		})
	}
}

// Kubernetes reports a mount error for db-1. That is routine only while it sets up a Pod that the operator has started.
func TestErrorsWhileKubernetesSetsUpAPod(t *testing.T) {
	const mountError = "failed to sync secret cache"

	for name, c := range map[string]struct {
		isStarting   bool // the rolling update has restarted db-1
		settingUp    bool
		wantDegraded metav1.ConditionStatus
		wantReason   string
	}{
		"a restarted Pod is being set up": {
			isStarting:   true,
			settingUp:    true,
			wantDegraded: metav1.ConditionFalse,
			wantReason:   api.ReasonRollingUpdate,
		},
		"the setup takes too long": {
			isStarting:   true,
			wantDegraded: metav1.ConditionTrue,
			wantReason:   api.ReasonPodBlocked,
		},
		"the operator has not restarted the Pod": {
			settingUp:    true,
			wantDegraded: metav1.ConditionTrue,
			wantReason:   api.ReasonPodBlocked,
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithStuckUpdate()
			at := w.observe()
			at.seen.Blocked = []model.BlockedPod{{Name: "db-1", Reason: mountError, SettingUp: c.settingUp}}
			if !c.isStarting {
				at.seen.Persisted.Operation.StartingMembers = nil
			}

			status := checkDegraded(t, at, w, c.wantDegraded)
			got := meta.FindStatusCondition(status.Conditions, api.ConditionProgressing)
			if got.Reason != c.wantReason {
				t.Errorf("Progressing has the reason %s, want %s", got.Reason, c.wantReason)
			}
			if !strings.Contains(got.Message, mountError) {
				t.Errorf("Progressing says %q, want it to contain %q", got.Message, mountError)
			}
		})
	}
}

// During a scale-out, the Pod that is being set up must not hide the other Pod, whose image is missing.
func TestPodThatIsBeingSetUpHidesNoBlockedPod(t *testing.T) {
	w := newStartedWorld(1)
	w.template("r2", true)
	w.want.Replicas = 5
	for range 20 {
		w.tick()
		w.reconcile()
	}

	at := w.observe()
	at.seen.Blocked = []model.BlockedPod{
		{Name: "db-3", Reason: "Unschedulable", SettingUp: true},
		{Name: "db-4", Reason: "ErrImagePull"},
	}
	step := w.next(at)
	if step.Reason != api.ReasonPodBlocked {
		t.Errorf("Reason = %s, want PodBlocked", step.Reason)
	}
	if want := "Pod db-4 cannot run: ErrImagePull"; !strings.Contains(step.Message, want) {
		t.Errorf("Message = %q, want it to contain %q", step.Message, want)
	}
}

// db-2 is already unhealthy when the rolling update replaces its Pod, so it must not count as merely starting.
func TestRollingUpdateDoesNotHideAnEarlierFailure(t *testing.T) {
	w := newStartedWorld(1)
	w.toggleFreeze(2)
	w.template("r2", true)

	for range 20 {
		w.tick()
		w.reconcile()
		if conditions := w.currentStatus().Conditions; !meta.IsStatusConditionTrue(conditions, api.ConditionDegraded) {
			t.Fatalf("Degraded = %+v, want True", meta.FindStatusCondition(conditions, api.ConditionDegraded))
		}
	}
	if got := w.pods[2].revision; got != "r2" {
		t.Errorf("revision of the unhealthy member's Pod = %s, want r2", got)
	}
}

// A member that has just restarted reports itself as unhealthy. Only the causes that concern its storage are failures.
func TestRestartedMemberMayLookForItsLeaderAndCatchUp(t *testing.T) {
	for cause, wantFailed := range map[admin.Cause]bool{
		admin.CauseStarting: false,
		admin.CauseNoLeader: false,
		admin.CauseNetwork:  false,
		admin.CauseLagging:  false,
		admin.CauseDisk:     true,
		admin.CauseDiskFull: true,
		admin.CauseStore:    true,
	} {
		seen := newStartedWorld(1).observe().seen
		restarted := seen.Pods[2]
		restarted.Report.Ready = false
		restarted.Report.Unhealthy = &admin.Unhealthy{Cause: cause}

		if got := seen.HasFailedToStart(restarted.Name); got != wantFailed {
			t.Errorf("cause %s: hasFailedToStart = %v, want %v", cause, got, wantFailed)
		}
	}
}

// Once the member has run for longer than ContactPatience, having no contact with the leader is a failure too.
func TestRestartedMemberMustFindItsLeaderSoonButMayCatchUpSlowly(t *testing.T) {
	for cause, wantFailed := range map[admin.Cause]bool{
		admin.CauseStarting: false,
		admin.CauseNoLeader: true,
		admin.CauseNetwork:  true,
		admin.CauseLagging:  false,
	} {
		seen := newStartedWorld(1).observe().seen
		restarted := &seen.Pods[2]
		restarted.RunningFor = model.ContactPatience + time.Second
		restarted.Report.Ready = false
		restarted.Report.Unhealthy = &admin.Unhealthy{Cause: cause}

		if got := seen.HasFailedToStart(restarted.Name); got != wantFailed {
			t.Errorf("cause %s: hasFailedToStart = %v, want %v", cause, got, wantFailed)
		}
	}
}

// newWorldWithStuckUpdate returns a cluster of three members whose rolling update waits for db-1 forever.
func newWorldWithStuckUpdate() *world {
	w := newStartedWorld(1)
	w.template("r2", true)
	for range 20 {
		w.tick()
		w.reconcile()
	}
	return w
}

// checkDegraded checks the condition Degraded that results from an observation, and returns the whole status.
func checkDegraded(t *testing.T, at *snapshot, w *world, want metav1.ConditionStatus) *api.RaftClusterStatus {
	t.Helper()
	status := &api.RaftClusterStatus{}
	Describe(status, 1, at.want, at.seen, w.next(at), w.now)
	if got := meta.FindStatusCondition(status.Conditions, api.ConditionDegraded); got.Status != want {
		t.Errorf("Degraded = %+v, want %s", got, want)
	}
	return status
}

// db-1 has not started within the progress deadline of a rolling update. It must still count as failed when a
// scale-out begins, although that operation has a new deadline.
func TestNextOperationDoesNotHideAMemberThatMissedTheDeadline(t *testing.T) {
	w := newWorldWithStuckUpdate()
	w.now = w.now.Add(model.DefaultDeadline + time.Second)
	w.reconcile()

	w.want.Replicas = 5
	for range 5 {
		w.tick()
		w.reconcile()
		checkDegraded(t, w.observe(), w, metav1.ConditionTrue)
	}
}

// A member is listed as starting before its Pod is evicted. If the old Pod fails first, the update is not the cause.
func TestFailureBeforeTheEvictionShows(t *testing.T) {
	// The operator announces the eviction of db-1, but does not get to perform it.
	w := newStartedWorld(1)
	w.template("r2", false)
	w.reconcile()
	w.tick()
	if step := w.reconcileOrCrash(true); step.Kind() != "EvictPod" || step.Member() != "db-1" {
		t.Fatalf("step = %s, want the eviction of db-1", step)
	}

	// The member freezes, so that neither the operator nor the kubelet gets an answer.
	at := w.observe()
	at.seen.Pods[1].Report = nil
	at.seen.Pods[1].Ready = false
	checkDegraded(t, at, w, metav1.ConditionTrue)
}

func TestFailingSidecarsShow(t *testing.T) {
	w := newStartedWorld(1)
	at := w.observe()
	breakSidecar := func(ordinal int) {
		p := &at.seen.Pods[ordinal]
		p.Ready = false
		p.NotReadyReason = "container proxy crashes"
		p.SidecarFailing = true
	}

	// The sidecar of a restarted Pod fails.
	at.seen.Persisted.Operation = &api.Operation{
		Type:             api.OperationRollingUpdate,
		StartingMembers:  []string{"db-2"},
		LastProgressTime: metav1.NewTime(w.now),
	}
	breakSidecar(2)
	status := checkDegraded(t, at, w, metav1.ConditionTrue)
	if !meta.IsStatusConditionTrue(status.Conditions, api.ConditionAvailable) {
		t.Error("with two ready Pods, Available is not True")
	}

	// Without any ready Pod, clients cannot connect although the members have a quorum.
	breakSidecar(0)
	breakSidecar(1)
	status = checkDegraded(t, at, w, metav1.ConditionTrue)
	if !meta.IsStatusConditionFalse(status.Conditions, api.ConditionAvailable) {
		t.Error("without a ready Pod, Available is not False")
	}
}

// The operator may observe a new leader before all followers have replied to it. In the reconcile right after a
// leadership transfer, an inactive follower therefore does not make the cluster Degraded.
func TestFollowerMayReplyLateOnlyAfterALeadershipTransfer(t *testing.T) {
	for previousStep, want := range map[string]metav1.ConditionStatus{
		"TransferLeadership": metav1.ConditionFalse,
		"Wait":               metav1.ConditionTrue,
	} {
		w := newStartedWorld(1)
		at := w.observe()
		at.seen.Persisted.Operation = &api.Operation{Type: api.OperationRollingUpdate, Step: previousStep}

		leader, _ := at.seen.Leader()
		silent := slices.IndexFunc(leader.Report.Progress, func(p admin.Progress) bool {
			return p.ID != leader.Report.MemberID
		})
		leader.Report.Progress[silent].Active = false
		checkDegraded(t, at, w, want)
	}
}

func TestRestartedMemberIsNotCalledUnhealthyWhileItLooksForItsLeader(t *testing.T) {
	// isLast is true if db-1 is the last Pod of the rolling update. Otherwise db-0 is still outdated.
	for _, isLast := range []bool{false, true} {
		w := newStartedWorld(1)
		at := w.observe()
		at.seen.Persisted.Operation = &api.Operation{
			Type:             api.OperationRollingUpdate,
			StartingMembers:  []string{"db-1"},
			LastProgressTime: metav1.NewTime(w.now),
		}
		if !isLast {
			at.seen.Pods[0].Revision = "old"
		}

		restarted := &at.seen.Pods[1]
		restarted.Ready = false
		restarted.Report.Ready = false
		restarted.Report.Unhealthy = &admin.Unhealthy{Cause: admin.CauseNoLeader, Message: "it has no leader"}

		status := checkDegraded(t, at, w, metav1.ConditionFalse)
		for _, c := range status.Conditions {
			if strings.Contains(c.Message, "unhealthy") {
				t.Errorf("last Pod %t: %s says %q, want no mention of a failure", isLast, c.Type, c.Message)
			}
		}

		// If the member never finds its leader, its own explanation is the user's only clue.
		const want = "db-1 is starting: it has no leader"
		got := meta.FindStatusCondition(status.Conditions, api.ConditionProgressing)
		if !strings.Contains(got.Message, want) {
			t.Errorf("last Pod %t: Progressing says %q, want it to contain %q", isLast, got.Message, want)
		}
	}
}

// The kubelet rejects each new Pod of db-1, and the StatefulSet controller recreates it. Every new Pod looks like a
// normal start at first, which must neither clear Degraded nor extend the progress deadline.
func TestRecreatedPodDoesNotHideItsFailure(t *testing.T) {
	w := newWorldWithStuckUpdate()
	began := w.now
	w.pods[1].unscheduled = true
	w.reconcile()

	for w.now.Sub(began) <= model.DefaultDeadline {
		w.now = w.now.Add(time.Minute)
		w.pods[1] = nil
		w.reconcile()
		w.runFor(3)
		checkDegraded(t, w.observe(), w, metav1.ConditionTrue)
	}
	if step := w.next(w.observe()); step.Stalled != api.ReasonDeadlineExceeded {
		t.Errorf("Stalled = %q, want DeadlineExceeded", step.Stalled)
	}
}

// A member that is cut off from the network answers neither the leader nor the operator.
func TestRestartedMemberMustAnswerSoon(t *testing.T) {
	for runningFor, wantFailed := range map[time.Duration]bool{
		model.ContactPatience / 2:           false,
		model.ContactPatience + time.Second: true,
	} {
		seen := newStartedWorld(1).observe().seen
		restarted := &seen.Pods[2]
		restarted.RunningFor = runningFor
		restarted.Ready = false
		restarted.Report = nil

		if got := seen.HasFailedToStart(restarted.Name); got != wantFailed {
			t.Errorf("silent for %s: hasFailedToStart = %v, want %v", runningFor, got, wantFailed)
		}
	}
}

// The user changes the spec again while a restarted member is still starting.
func TestOverlappingOperationsReportNoFailure(t *testing.T) {
	for name, change := range map[string]func(*world){
		"another template": func(w *world) { w.template("r3", true) },
		"a scale-in":       func(w *world) { w.want.Replicas = 3 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithMembers(t, 5)
			w.template("r2", true)
			w.runFor(20)

			change(w)
			for range 20 {
				w.tick()
				checkDegraded(t, w.observe(), w, metav1.ConditionFalse)
				w.reconcile()
			}
		})
	}
}
