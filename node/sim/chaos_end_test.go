package sim

import (
	"slices"
	"testing"

	"raftsman.dev/node/raft"
)

// TestNoFaultsAfterChaosPhase checks that no fault outlives the chaos phase. A simulation injects faults during its
// chaos phase, and then calls w.heal to begin the recovery phase. Some faults strike shortly after a trigger, such as a
// vote or a write, so they can still be scheduled at that time. They must be dropped, because nothing would heal them.
func TestNoFaultsAfterChaosPhase(t *testing.T) {
	const always = 1_000_000 // probabilities are in parts per million
	plan := FaultPlan{
		TargetedFault: always,
		CrashInWrite:  always,
		PauseInWrite:  always,
		Members:       3,
		KeepEntries:   30,
		TailBytes:     4 << 10,
	}
	for seed := uint64(1); seed <= 8; seed++ {
		w := newWorld(seed, plan, nil)
		if err := w.bootstrap(); err != nil {
			t.Fatal(err)
		}

		// Wait without faults until the leader's disk is idle, so that WriterReady will schedule a new write.
		l := w.leader()
		w.noFaults = true
		w.runUntil(w.now+second, func() bool { return !l.writing })
		w.noFaults = false

		// Report a role change, a transfer and a joint membership, each of which schedules one fault.
		before := len(w.queue)
		l.injectTargetedFault(raft.RoleChanged{})
		l.injectTargetedFault(raft.TransferStarted{To: 2})
		joint := l.replica.Status().Membership
		joint.Members = slices.Clone(joint.Members)
		joint.Members[1].Suffrage = raft.SuffrageIncoming
		l.injectTargetedFault(raft.ConfigChanged{Membership: joint})

		// A write schedules a power loss, a pause, and the log writer itself.
		l.WriterReady()
		if got, want := len(w.queue)-before, 3+3; got != want {
			t.Fatalf("seed %d: %d events are scheduled, want %d", seed, got, want)
		}

		// End the chaos phase before any of the faults is due. None of their counters may increase.
		w.heal()
		w.runUntil(w.now+second, nil)
		for _, name := range []string{
			"crash", "process paused", "power lost at a vote", "member crashes or pauses in a transfer",
			"partition while joint",
			"leader crashes while joint", "member crashes while joint", "transfer while joint",
			"power lost before a write", "paused in an fsync",
		} {
			if n := w.Faults[name]; n > 0 {
				t.Errorf("seed %d: fault %q occurred %d times after the chaos phase, want 0", seed, name, n)
			}
		}

		w.close()
		if w.failed != nil {
			t.Errorf("seed %d fails: %v", seed, w.failed)
		}
	}
}
