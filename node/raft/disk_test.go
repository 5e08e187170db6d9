package raft

import (
	"strings"
	"testing"
)

// leaderWithHungDisk returns a leader of three with a write that its own disk never acknowledges. Both followers have
// it.
func leaderWithHungDisk(t *testing.T) *harness {
	l := newHarness(t, 1, voters(3))
	l.lead()
	l.slow = true
	l.propose("stuck")
	l.ack(2, 3)
	l.takeSent()
	return l
}

// TestHungDiskTransfersLeadership: after DiskTimeoutTicks a leader transfers leadership to the best voter, and refuses
// proposals meanwhile.
func TestHungDiskTransfersLeadership(t *testing.T) {
	l := leaderWithHungDisk(t)
	for range l.cfg.DiskTimeoutTicks {
		if len(sentTo[TimeoutNow](l, 2))+len(sentTo[TimeoutNow](l, 3)) > 0 {
			t.Fatal("transfers leadership before DiskPatienceTicks have passed")
		}
		l.tick(1)
		l.ack(2, 3)
	}

	if len(sentTo[TimeoutNow](l, 2)) == 0 {
		t.Fatalf("does not transfer leadership: %v", l.sent)
	}
	if !l.BasicStatus().DiskHangs {
		t.Fatal("does not report that its disk hangs")
	}

	l.propose("more")
	if len(l.refused) != 1 || l.refused[0].Reason != RefusedTransferring {
		t.Fatalf("refused %v, want a proposal refused as transferring", l.refused)
	}

	l.step(2, 3, VoteRequest{Transfer: true, Last: l.log.last})
	l.wantRole(RoleFollower, 3)
}

// TestHungDiskStopsLeading: if no member takes over within an election timeout, the leader steps down and sends
// nothing, so that the others elect one. It does not campaign before its disk answers.
func TestHungDiskStopsLeading(t *testing.T) {
	l := leaderWithHungDisk(t)
	for range l.cfg.DiskTimeoutTicks + l.cfg.ElectionTicks {
		l.tick(1)
		l.step(2, 2, HeartbeatReply{})
		l.step(3, 2, HeartbeatReply{})
	}

	l.wantRole(RoleFollower, 2)
	if !strings.Contains(l.lastStepDownReason, "disk") {
		t.Errorf("stepped down with reason %q, want one about the disk", l.lastStepDownReason)
	}

	l.takeSent()
	l.tick(5 * l.cfg.ElectionTicks)
	l.wantRole(RoleFollower, 2)
	if len(l.sent) > 0 {
		t.Fatalf("sends messages: %v", l.sent)
	}

	l.flush()
	if l.BasicStatus().DiskHangs {
		t.Fatal("reports that its disk hangs after it has answered")
	}

	l.tick(2 * l.cfg.ElectionTicks)
	l.wantRole(RolePreCandidate, 2)
}

// TestSlowDiskKeepsLeading: the timeout of the disk starts again with every acknowledged batch.
func TestSlowDiskKeepsLeading(t *testing.T) {
	l := leaderWithHungDisk(t)
	for i := range 5 * l.cfg.DiskTimeoutTicks {
		l.tick(1)
		l.propose("more")
		l.ack(2, 3)
		if i%(l.cfg.DiskTimeoutTicks/2) == 0 {
			l.flush()
		}
	}

	l.wantRole(RoleLeader, 2)
	if len(sentTo[TimeoutNow](l, 2))+len(sentTo[TimeoutNow](l, 3)) > 0 {
		t.Fatal("transfers leadership although its disk answers")
	}
}
