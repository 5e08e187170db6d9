package plan

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// These tests cover the recovery from quorum loss (see recovery.go), which turns the volume of one member, the
// survivor, into a new cluster. The operator first publishes a plan, and the user confirms it by copying the plan's ID,
// a hash of the facts, into the spec. The phases are then Planned, Stopping (the Pods stop), Running (a Job converts
// the volume), Starting and Complete.

// recoveryCase is the planner's input for a five-member cluster that has lost its quorum.
type recoveryCase struct {
	want Spec
	seen Observation
	now  time.Time
}

// newRecoveryCase returns a cluster with a valid recovery request. Only db-0 and db-1 respond. Their logs end in term
// 4, at the indexes 10 and 11, so the survivor db-1 has the newer log. The other members' nodes are out of service.
func newRecoveryCase() *recoveryCase {
	c := &recoveryCase{
		want: Spec{
			Name:            "db",
			Replicas:        5,
			ElectionTimeout: time.Second,
			Recovery: &api.RecoverySpec{
				ClusterID: "old",
				Survivor:  "db-1",
				Abandon:   []api.ObjectName{"db-4", "db-0", "db-2", "db-3"},
			},
		},
		seen: Observation{
			Persisted:    model.PersistedState{ClusterID: "old", Initialized: true},
			StatefulSet:  &model.StatefulSet{Replicas: 5, Revision: "r"},
			MinAvailable: new(int32(3)),
		},
		now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
	}

	m := &admin.Membership{Index: 3, Committed: true}
	for n := range c.want.Replicas {
		name := c.want.Pod(n)
		m.Members = append(m.Members, admin.Member{ID: fmt.Sprint("m", n), Name: name, Suffrage: admin.SuffrageVoter})
		c.seen.Pods = append(c.seen.Pods, Pod{Name: name, Revision: "r"})
		c.seen.Claims = append(c.seen.Claims, Claim{Name: "data-" + name, Pod: name})
	}

	lost := model.UnusableNode{Problem: model.NodeOutOfService, Name: "off"}
	c.seen.VolumeNodes.Stranded = map[string]model.UnusableNode{"db-2": lost, "db-3": lost, "db-4": lost}

	for n := range 2 {
		c.seen.Pods[n].Report = &admin.Status{
			MemberID:   fmt.Sprint("m", n),
			ClusterID:  "old",
			State:      admin.StateJoined,
			Term:       4,
			LastTerm:   4,
			Last:       uint64(10 + n),
			Applied:    uint64(10 + n),
			Membership: m,
		}
	}

	return c
}

func (c *recoveryCase) report(n int) *admin.Status { return c.seen.Pods[n].Report }

func (c *recoveryCase) next() Step { return Next(c.want, c.seen, c.now) }

// makeRespond makes member n respond, with the same log as db-0.
func (c *recoveryCase) makeRespond(n int) {
	r := *c.report(0)
	r.MemberID = fmt.Sprint("m", n)
	c.seen.Pods[n].Report = &r
}

// setArchiveEnd enables archiving, and makes the survivor report end as the end of the archive.
func (c *recoveryCase) setArchiveEnd(end *admin.ArchiveEnd) {
	c.want.Archive = true
	c.report(1).ArchiveEnd = end
}

// requirePhase checks that the next step enters the given phase, and applies that step to the status.
func (c *recoveryCase) requirePhase(t *testing.T, phase api.Phase) *api.RecoveryStatus {
	t.Helper()
	p, _ := c.next().Action.(model.PatchStatus)
	if p.Recovery == nil || p.Recovery.Phase != phase {
		t.Fatalf("step = %s, want it to enter the phase %s", c.next(), phase)
	}
	c.seen.Persisted.Recovery = p.Recovery
	return p.Recovery
}

// recoveryIn returns a confirmed recovery that has just entered the given phase. In the phase Starting, its Job has
// succeeded.
func recoveryIn(t *testing.T, phase api.Phase) *recoveryCase {
	t.Helper()
	c := newRecoveryCase()
	c.want.Recovery.Confirm = c.requirePhase(t, api.PhasePlanned).Plan
	c.now = c.now.Add(minObservationGap + time.Second) // exactly the time for which a confirmed plan must wait
	if phase == api.PhasePlanned {
		return c
	}

	c.requirePhase(t, api.PhaseStopping).NewClusterID = "new"
	if phase == api.PhaseStopping {
		return c
	}

	c.stopPods(&model.Job{Key: "new", Succeeded: true})
	c.requirePhase(t, api.PhaseStarting)
	c.seen.Persisted.ClusterID = "new"
	c.seen.Persisted.AbandonedClusters = []string{"old"}
	c.seen.StatefulSet.AbandonedClusters = []string{"old"}
	return c
}

// stopPods removes all Pods and sets the observed Job to j. If j is the recovery's own Job, the status enters the phase
// Running, as it would in a reconcile.
func (c *recoveryCase) stopPods(j *model.Job) {
	c.seen.StatefulSet.Replicas = 0
	c.seen.Pods = nil
	c.seen.Job = j

	r := c.seen.Persisted.Recovery
	if j != nil && !j.Foreign && j.Key == "new" && r.Phase == api.PhaseStopping {
		r.Phase = api.PhaseRunning
	}
}

// Each case makes a confirmed recovery unsafe. The planner must drop the plan, and then reject the request with a
// message that explains why. Each case has a name, a part of that message, and the change to newRecoveryCase, in which
// member 1 is the survivor.
func TestRecoveryRefusals(t *testing.T) {
	for _, r := range []struct {
		name, message string
		change        func(*recoveryCase)
	}{
		{"the request is for another cluster", "specifies cluster other", func(c *recoveryCase) {
			c.want.Recovery.ClusterID = "other"
		}},
		{"unknown survivor", "db-9 does not report", func(c *recoveryCase) { c.want.Recovery.Survivor = "db-9" }},
		{"unreachable survivor", "db-1 does not report", func(c *recoveryCase) { c.seen.Pods[1].Report = nil }},
		{"corrupt survivor", "db-1 does not report", func(c *recoveryCase) { c.report(1).State = admin.StateCorrupt }},
		{"a majority has data", "a majority of the voters still has its data", func(c *recoveryCase) {
			c.makeRespond(2)
		}},
		{"a ready Pod does not answer", "it may serve clients", func(c *recoveryCase) { c.seen.Pods[3].Ready = true }},
		{"nodes are not ready", "kubectl taint node a b node.kubernetes.io", func(c *recoveryCase) {
			for n, node := range []string{"b", "a", "b"} {
				c.seen.Pods[2+n].Node = node
				c.seen.Pods[2+n].NodeNotReady = true
			}
			c.want.Recovery.AcceptDataLoss = true // not even this overrides the rejection
		}},
		{"an unresponsive member may return", "do not answer (db-3)", func(c *recoveryCase) {
			delete(c.seen.VolumeNodes.Stranded, "db-3")
		}},

		// The archive has, or may have, writes that the survivor lacks. The survivor is at revision 0.
		{"a newer archive", "archive is newer", func(c *recoveryCase) {
			c.setArchiveEnd(&admin.ArchiveEnd{Revision: 1})
		}},
		{"newer users in the archive", "lacks changes of users", func(c *recoveryCase) {
			c.setArchiveEnd(&admin.ArchiveEnd{HasLaterAuth: true})
		}},
		{"an unread archive", "has not read it yet", func(c *recoveryCase) { c.setArchiveEnd(nil) }},
		{"an unreadable archive", "(denied)", func(c *recoveryCase) {
			c.setArchiveEnd(&admin.ArchiveEnd{Problem: "denied"})
		}},
		{"an archive within the unapplied entries", "it is unknown whether", func(c *recoveryCase) {
			c.setArchiveEnd(&admin.ArchiveEnd{Revision: 1})
			c.report(1).Applied-- // the unapplied entry may or may not be the write of revision 1
		}},

		// The survivor's data or volume is unusable.
		{"survivor has lost entries", "has lost entries", func(c *recoveryCase) { c.report(1).Lost = 1 }},
		{"damaged survivor", "its store is damaged", func(c *recoveryCase) { c.report(1).Damage = "a table" }},
		{"survivor without a store", "its store is missing", func(c *recoveryCase) { c.report(1).Rebuilding = true }},
		{"diverged survivor", "its state differs", func(c *recoveryCase) {
			c.report(1).Diverged = &admin.Divergence{}
		}},
		{"survivor with an empty log", "its log is empty", func(c *recoveryCase) { c.report(1).LastTerm = 0 }},
		{"terminating Pod", "is being deleted", func(c *recoveryCase) { c.seen.Pods[1].Terminating = true }},
		{"terminating claim", "is being deleted", func(c *recoveryCase) { c.seen.Claims[1].Terminating = true }},
		{"no claim", "is being deleted", func(c *recoveryCase) { c.seen.Claims = c.seen.Claims[:1] }},
		{"survivor with a full disk", "too full", func(c *recoveryCase) { c.report(1).Disk = &admin.Disk{Low: true} }},

		// Another member would be a better survivor. The survivor's log ends at index 11 in term 4.
		{"a longer log", "db-0 has a newer log", func(c *recoveryCase) { c.report(0).Last = 12 }},
		{"a shorter log of a later term", "db-0 has a newer log", func(c *recoveryCase) { c.report(0).LastTerm = 5 }},

		// The request must list exactly the members other than the survivor.
		{
			"a member not abandoned",
			"set abandon to [db-0, db-2, db-3, db-4]",
			func(c *recoveryCase) { c.want.Recovery.Abandon = c.want.Recovery.Abandon[1:] },
		},
		{
			"the survivor abandoned",
			"set abandon to",
			func(c *recoveryCase) { c.want.Recovery.Abandon = append(c.want.Recovery.Abandon, "db-1") },
		},
	} {
		t.Run(r.name, func(t *testing.T) {
			c := recoveryIn(t, api.PhasePlanned)
			r.change(c)
			s := c.next()
			if p, _ := s.Action.(model.PatchStatus); p.Recovery == nil || p.Recovery.Phase != "" {
				t.Errorf("step = %s, want it to drop the confirmed plan", s)
			}

			c.seen.Persisted.Recovery = nil
			s = c.next()
			if !s.Done() || s.Reason != api.ReasonRecoveryRefused {
				t.Errorf("step = %s, want None with the reason RecoveryRefused", s)
			}
			if !strings.Contains(s.Message, r.message) {
				t.Errorf("message = %q, want it to contain %q", s.Message, r.message)
			}
		})
	}
}

// A change to the facts on which the plan is based invalidates the confirmation. Other changes do not.
func TestRecoveryHashCoversRelevantChanges(t *testing.T) {
	const newPlan, samePlan = true, false
	for _, r := range []struct {
		name        string
		wantNewPlan bool
		change      func(*recoveryCase)
	}{
		{"the survivor's last index", newPlan, func(c *recoveryCase) { c.report(1).Last++ }},
		{"the survivor's last term", newPlan, func(c *recoveryCase) { c.report(1).LastTerm++ }},
		{"another log", newPlan, func(c *recoveryCase) { c.report(0).Last++ }},
		{"a member stops answering", newPlan, func(c *recoveryCase) {
			c.seen.Pods[0].Report = nil
			c.want.Recovery.AcceptDataLoss = true // otherwise the request would be rejected
		}},
		{"an accepted archive that is newer", newPlan, func(c *recoveryCase) {
			c.setArchiveEnd(&admin.ArchiveEnd{Revision: 1})
			c.want.Recovery.AcceptDataLoss = true
		}},
		{"an archive that is not newer", samePlan, func(c *recoveryCase) { c.setArchiveEnd(&admin.ArchiveEnd{}) }},
		{"a newer log that is unusable", newPlan, func(c *recoveryCase) {
			c.report(0).Last = 20
			c.report(0).Lost = 1 // db-0 has lost entries, so db-1 remains the best survivor
		}},
		{"a majority of only the new voters", newPlan, func(c *recoveryCase) {
			// In this joint configuration, db-0 and db-1 are all of the new voters, but only two of the five old
			// voters. The cluster therefore still needs the recovery. The longer log changes the plan.
			m := c.report(0).Membership.Members
			for _, i := range []int{2, 3, 4} {
				m[i].Suffrage = admin.SuffrageOutgoing
			}
			c.report(1).Last++
		}},
		{"an election", samePlan, func(c *recoveryCase) { c.report(0).Term = 9 }},
		{"a restart", samePlan, func(c *recoveryCase) { c.report(1).Incarnation++ }},
		{"a member with an empty volume", newPlan, func(c *recoveryCase) {
			c.seen.Pods[2].Report = &admin.Status{MemberID: "fresh", State: admin.StateUnjoined}
		}},
	} {
		t.Run(r.name, func(t *testing.T) {
			c := recoveryIn(t, api.PhasePlanned)
			r.change(c)
			if !r.wantNewPlan {
				c.requirePhase(t, api.PhaseStopping)
				return
			}

			// The operator publishes a new plan, and the old confirmation never starts it.
			c.requirePhase(t, api.PhasePlanned)
			c.now = c.now.Add(time.Hour)
			s := c.next()
			if !s.Done() {
				t.Errorf("with the old confirmation: step = %s, want None", s)
			}
			if want := "is not the current plan"; !strings.Contains(s.Message, want) {
				t.Errorf("with the old confirmation: message = %q, want it to contain %q", s.Message, want)
			}
		})
	}
}

// The plan mentions db-2, whose last report had a newer log than the survivor, but not db-3, whose log was longer but
// older.
func TestRecoveryReportsLostEntries(t *testing.T) {
	c := newRecoveryCase()
	c.seen.LastReports = map[string]model.LastReport{
		"db-2": {Status: &admin.Status{LastTerm: 4, Last: 15}, At: c.now},
		"db-3": {Status: &admin.Status{LastTerm: 3, Last: 99}, At: c.now},
	}
	got := c.requirePhase(t, api.PhasePlanned).MayBeLost
	for _, want := range []string{"after entry 11", "db-2 had entries up to 15; members"} {
		if !strings.Contains(got, want) {
			t.Errorf("MayBeLost = %q, want it to contain %q", got, want)
		}
	}
}

// TestRecoverySteps checks the next step in each phase of a recovery. Each case starts with a confirmed recovery that
// has just entered phase, and then applies change. want is a prefix of the step's String. The recovery's own Job has
// the key "new", which is the new cluster ID. A foreign Job has the same name but another owner.
func TestRecoverySteps(t *testing.T) {
	const (
		planned  = api.PhasePlanned
		stopping = api.PhaseStopping
		starting = api.PhaseStarting
	)

	const dropped = "PatchStatus recovery= " // the step removes status.recovery
	withdraw := func(c *recoveryCase) { c.want.Recovery = nil }
	for _, r := range []struct {
		phase      api.Phase
		name, want string
		change     func(*recoveryCase)
	}{
		// The recovery starts only if the exact plan is confirmed, and no quorum has formed for three election
		// timeouts.
		{planned, "confirmed", "PatchStatus recovery=Stopping", func(*recoveryCase) {}},
		{planned, "not confirmed", "None", func(c *recoveryCase) { c.want.Recovery.Confirm = "" }},
		{planned, "mistyped", "None", func(c *recoveryCase) { c.want.Recovery.Confirm += "0" }},
		{planned, "too soon", "Wait", func(c *recoveryCase) { c.now = c.now.Add(-time.Millisecond) }},
		{
			planned,
			"too soon for slow elections",
			"Wait",
			func(c *recoveryCase) { c.want.ElectionTimeout = 2 * time.Second },
		},
		{planned, "paused", "None", func(c *recoveryCase) { c.want.Paused = true }},
		{planned, "withdrawn", dropped, withdraw},
		{planned, "a quorum answers", dropped, func(c *recoveryCase) { c.report(0).Quorate = true }},

		// Until its Job exists, the recovery is dropped as soon as it turns out to be needless, unsafe or unwanted.
		{stopping, "Pods run", "ScaleStatefulSet replicas=0", func(*recoveryCase) {}},
		{stopping, "a quorum answers", dropped, func(c *recoveryCase) { c.report(0).Quorate = true }},
		{stopping, "a quorum answers beside a foreign Job", dropped, func(c *recoveryCase) {
			c.report(0).Quorate = true
			c.seen.Job = &model.Job{Foreign: true}
		}},
		{stopping, "withdrawn", dropped, withdraw},
		{stopping, "a node is not ready", dropped, func(c *recoveryCase) { c.seen.Pods[0].NodeNotReady = true }},
		{stopping, "a newer log returns", dropped, func(c *recoveryCase) { c.report(0).Last = 12 }},
		{stopping, "withdrawn beside a foreign Job", dropped, func(c *recoveryCase) {
			c.stopPods(&model.Job{Foreign: true})
			withdraw(c)
		}},
		{
			stopping,
			"the survivor's claim is terminating",
			dropped,
			func(c *recoveryCase) { c.seen.Claims[1].Terminating = true },
		},
		{stopping, "the survivor's claim is gone", dropped, func(c *recoveryCase) {
			c.stopPods(nil)
			c.seen.Claims = nil
		}},
		// The Job starts only after all Pods are gone, and after any other Job of that name.
		{stopping, "another Pod is left", "Wait", func(c *recoveryCase) {
			c.stopPods(nil)
			c.seen.Pods = []Pod{{Name: "db-4", Terminating: true}}
		}},
		{stopping, "all Pods are gone", "RunJob", func(c *recoveryCase) { c.stopPods(nil) }},
		{stopping, "no StatefulSet", "ApplyObjects replicas=0", func(c *recoveryCase) {
			c.stopPods(&model.Job{Key: "new"})
			c.seen.StatefulSet, c.seen.Outdated = nil, []model.OutdatedObject{{Kind: "StatefulSet"}}
		}},
		{
			stopping, "a foreign Job", "Wait",
			func(c *recoveryCase) { c.stopPods(&model.Job{Key: "new", Foreign: true}) },
		},
		{
			stopping,
			"the Job of another recovery",
			"DeleteJob",
			func(c *recoveryCase) { c.stopPods(&model.Job{Key: "other", Succeeded: true}) },
		},
		// Once the Job exists, the volume may be half converted, so withdrawing the request no longer has any effect.
		{stopping, "withdrawn while the Job runs", "Wait", func(c *recoveryCase) {
			c.stopPods(&model.Job{Key: "new"})
			withdraw(c)
		}},
		{stopping, "withdrawn after success", "PatchStatus recovery=Starting", func(c *recoveryCase) {
			c.stopPods(&model.Job{Key: "new", Succeeded: true})
			withdraw(c)
		}},
		{stopping, "scaled up after success", "ScaleStatefulSet replicas=0", func(c *recoveryCase) {
			c.seen.Job = &model.Job{Key: "new", Succeeded: true}
			c.report(1).ClusterID = "new"
			c.seen.Persisted.Recovery.Phase = api.PhaseRunning
		}},
		{stopping, "failed", "None", func(c *recoveryCase) { c.stopPods(&model.Job{Key: "new", Failed: true}) }},
		{stopping, "withdrawn after a failure", "None", func(c *recoveryCase) {
			c.stopPods(&model.Job{Key: "new", Failed: true})
			withdraw(c)
		}},
		{stopping, "withdrawn, and the failed Job deleted", "RunJob", func(c *recoveryCase) {
			c.stopPods(&model.Job{Key: "new"})
			c.seen.Job = nil
			withdraw(c)
		}},
		{stopping, "the survivor given up after a failure", "DeleteJob", func(c *recoveryCase) {
			c.stopPods(&model.Job{Key: "new", Failed: true})
			c.seen.Claims[1].Terminating = true
		}},
		{stopping, "the Job has appeared", "PatchStatus recovery=Running", func(c *recoveryCase) {
			c.stopPods(nil)
			c.seen.Job = &model.Job{Key: "new"}
		}},

		// The Pods start only after the Job is gone, and their template lists the old cluster as abandoned.
		{starting, "the Job exists", "DeleteJob", func(*recoveryCase) {}},
		{starting, "the Job is terminating", "Wait", func(c *recoveryCase) { c.seen.Job.Terminating = true }},
		{starting, "an old template", "Wait", func(c *recoveryCase) {
			c.seen.Job = nil
			c.seen.StatefulSet.AbandonedClusters = nil
		}},
		{starting, "a template that is not observed", "Wait", func(c *recoveryCase) {
			c.seen.Job = nil
			c.seen.StatefulSet.Revision = ""
		}},
		{starting, "the Job is gone", "ScaleStatefulSet replicas=5", func(c *recoveryCase) { c.seen.Job = nil }},
		{starting, "withdrawn", "ScaleStatefulSet replicas=5", func(c *recoveryCase) {
			c.seen.Job = nil
			withdraw(c)
		}},
		{starting, "a survivor beyond replicas", "ScaleStatefulSet replicas=2", func(c *recoveryCase) {
			c.seen.Job = nil
			c.want.Replicas = 1
		}},
		{starting, "started", "PatchStatus recovery=Complete", func(c *recoveryCase) {
			c.seen.Job = nil
			c.seen.StatefulSet.Replicas = 5
		}},
	} {
		t.Run(string(r.phase)+"/"+r.name, func(t *testing.T) {
			c := recoveryIn(t, r.phase)
			r.change(c)
			if s := c.next().String(); !strings.HasPrefix(s, r.want) {
				t.Errorf("step = %q, want the prefix %q", s, r.want)
			}
		})
	}
}

// A recovery request that stays in the spec has no effect on the recovered cluster.
func TestRecoveryIsPerformedOnce(t *testing.T) {
	c := recoveryIn(t, api.PhaseStarting)
	c.seen.Job, c.seen.StatefulSet.Replicas = nil, 5
	c.requirePhase(t, api.PhaseComplete)
	if s := c.next(); !s.Waiting() || s.Reason != api.ReasonQuorumLost {
		t.Errorf("before the Pods respond: step = %s, want Wait with the reason QuorumLost", s)
	}
}

// After the status is lost, the abandoned cluster IDs are restored before the Pod template is applied without them.
func TestAbandonedClustersOutliveTheStatus(t *testing.T) {
	for name, keep := range map[string]func(*Observation){
		"in the StatefulSet": func(o *Observation) { o.StatefulSet.AbandonedClusters = []string{"older"} },
		"in a claim": func(o *Observation) {
			o.StatefulSet = nil
			o.Claims[1].AbandonedClusters = []string{"older"}
		},
	} {
		c := newRecoveryCase()
		c.seen.Persisted, c.seen.Outdated = model.PersistedState{}, []model.OutdatedObject{{Kind: "StatefulSet"}}
		keep(&c.seen)
		if p, _ := c.next().Action.(model.PatchStatus); len(p.AbandonedClusters) != 1 {
			t.Errorf("%s: step = %s, want it to restore one abandoned cluster ID", name, c.next())
		}
	}
}

// The quorum is lost while a rolling update is stuck on a bad image. The recovery Job must use the last image that
// worked.
func TestRecoveryRunsTheProvenImage(t *testing.T) {
	c := recoveryIn(t, api.PhasePlanned)
	c.want.Image = "bad"
	c.seen.Persisted.Image = "proven"

	patch, _ := c.next().Action.(model.PatchStatus)
	c.requirePhase(t, api.PhaseStopping)
	c.seen.Persisted.DeferredImage = patch.DeferredImage
	c.stopPods(nil)

	if job, _ := c.next().Action.(model.RunJob); job.Image != "proven" {
		t.Errorf("step = %s with image %q, want RunJob with image \"proven\"", c.next(), job.Image)
	}
}

// A recovered cluster keeps the last working image until all members have joined, so that a bad image cannot leave it
// with a single member.
func TestRecoveryDefersImageUntilMembersJoin(t *testing.T) {
	for voters, want := range map[int32]string{1: "proven", 5: "bad"} {
		w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: voters})
		if err := w.runUntilDone(); err != nil {
			t.Fatal(err)
		}

		seen := w.observe().seen
		seen.Persisted.Image = "proven"
		seen.Persisted.DeferredImage = "bad"
		seen.Persisted.Recovery = &api.RecoveryStatus{Phase: api.PhaseComplete, NewClusterID: seen.Persisted.ClusterID}

		if got := seen.Image(Spec{Replicas: 5, Image: "bad"}); got != want {
			t.Errorf("with %d of 5 voters: Image = %q, want %q", voters, got, want)
		}
	}
}

// If the other members' local volumes are on lost nodes, the status of a recovered cluster explains how to get those
// members back.
func TestRecoveryExplainsStrandedVolumes(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Namespace: "shop", Replicas: 3})
	w.startCluster()
	w.clientsWrite = true
	w.tick()

	// Two of the three nodes are lost for good, and the user recovers from db-1. db-0 then cannot be scheduled.
	w.togglePower(0)
	w.togglePower(2)
	w.checkRecoveryEnds()
	w.runFor(10)

	got := w.next(w.observe()).Message
	if want := "kubectl delete pvc -n shop data-db-0"; !strings.Contains(got, want) {
		t.Errorf("message = %q, want it to contain %q", got, want)
	}
	if len(w.violations) > 0 {
		t.Errorf("violations = %v, want none", w.violations)
	}
}
