package raft

import (
	"errors"
	"strings"
	"testing"
)

// Each test here reproduces an earlier bug of the core and describes what the core did at that time. If a seed of
// TestChaos found the bug, the comment names it.

// TestRemovedMemberCampaignsUntilItsRemovalIsCommitted: the leader has appended the membership without itself, and
// stepped down before any other member received that entry. Its log is the longest of the old half {1, 2}, so no other
// member can win there. It did not campaign, because it was no voter in its newest membership, and the cluster stayed
// without a leader. Seed 16788 of TestChaos at that time.
func TestRemovedMemberCampaignsUntilItsRemovalIsCommitted(t *testing.T) {
	joint := membershipOf(SuffrageOutgoing, SuffrageVoter, SuffrageIncoming, SuffrageIncoming)
	final := Membership{Members: voters(4).Members[1:]}

	entries := []Entry{
		sealed(1, 1, EntryMembership,
			membershipOf(SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner).AppendTo(nil)),
		sealed(2, 1, EntryMembership, joint.AppendTo(nil)),
		sealed(3, 1, EntryMembership, final.AppendTo(nil)),
	}

	l := harnessOf(t, Config{ID: 1}, Restored{Hard: HardState{Term: 1, Commit: 2}, Entries: entries})
	l.lead()

	// Once its removal is committed it steps down and never campaigns again.
	l.ack(2, 3)
	l.wantRole(RoleFollower, 2)
	if !l.removed {
		t.Error("the member does not learn that it was removed")
	}

	l.tick(100)
	l.wantRole(RoleFollower, 2)
}

// TestRemovedMemberIsNotified: a follower learned of its removal only from the reply to a message of its own. If all
// its clients were already waiting, it sent none before its election timeout.
func TestRemovedMemberIsNotified(t *testing.T) {
	for suffrage, entries := range map[Suffrage]int{SuffrageVoter: 2, SuffrageLearner: 1} {
		l := newHarness(t, 1, membershipOf(SuffrageVoter, SuffrageVoter, suffrage))
		l.lead()
		l.ack(2, 3)
		l.input(func(core *Core) { core.ChangeMembership(5, Change{Remove: []MemberID{3}}) })

		for range entries {
			for _, m := range l.takeSent() {
				if _, early := m.Body.(NotMember); early {
					t.Fatalf("the %v is notified before its removal is committed", suffrage)
				}
			}
			l.ack(2)
		}

		onlySent[NotMember](l, 3)
	}
}

// TestLongClientURLIsRefused: the leader encoded a membership with an over-long client URL, which no member could
// decode. Every leader that received such a request panicked.
func TestLongClientURLIsRefused(t *testing.T) {
	l := newHarness(t, 1, voters(1))
	l.lead()
	long := Member{ID: 9, ClientURLs: []string{strings.Repeat("u", maxString+1)}}
	l.input(func(core *Core) { core.ChangeMembership(5, Change{AddLearners: []Member{long}}) })
	if len(l.refused) != 1 || l.refused[0].Reason != RefusedInvalid {
		t.Fatalf("refused %v, want one invalid change", l.refused)
	}
}

// TestVoteRequestsDoNotKeepALeader: a leader whose messages reached no peer, but which received their vote requests,
// counted these as contact. It did not step down, although it could not commit anything.
func TestVoteRequestsDoNotKeepALeader(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.lead()
	for range 3 * l.cfg.ElectionTicks {
		l.tick(1)
		l.step(2, 3, VoteRequest{Pre: true, Last: Position{1, 1}})
		l.step(3, 3, VoteRequest{Pre: true, Last: Position{1, 1}})
	}
	l.wantRole(RolePreCandidate, 2) // the peers that campaign lack entries that this member has
	if l.stepDowns != 1 {
		t.Errorf("stepped down %d times, want 1", l.stepDowns)
	}
}

// TestTimeoutNowIsRepeated: TimeoutNow was sent only once, and a target that was collecting pre-votes ignored it. The
// transfer then failed after an election timeout.
func TestTimeoutNowIsRepeated(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.lead()
	l.ack(2, 3)
	l.takeSent()
	l.input(func(core *Core) { core.Transfer(1, 2) })
	onlySent[TimeoutNow](l, 2)
	l.takeSent()
	l.tick(l.cfg.HeartbeatTicks)
	onlySent[TimeoutNow](l, 2)

	target := newHarness(t, 2, voters(3))
	target.fireElectionTimer()
	target.wantRole(RolePreCandidate, 1)
	target.step(1, 2, TimeoutNow{})
	target.wantRole(RoleCandidate, 3)
	target.step(1, 2, TimeoutNow{}) // a second one is of an earlier term
	target.wantRole(RoleCandidate, 3)
}

// TestRemovedMemberIgnoresTimeoutNow: a member that was being removed campaigned when it received an old TimeoutNow.
func TestRemovedMemberIgnoresTimeoutNow(t *testing.T) {
	for _, suffrage := range []Suffrage{SuffrageOutgoing, SuffrageLearner} {
		l := newHarness(t, 1, membershipOf(suffrage, SuffrageVoter, SuffrageVoter))
		l.makeFollower(2, 1)
		l.step(2, 1, TimeoutNow{})
		l.wantRole(RoleFollower, 1)
	}
}

// TestTransferPrefersReachableTarget: a leader that chose the transfer target itself took the first of those with the
// longest log, even if that member had been down for long.
func TestTransferPrefersReachableTarget(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.lead()
	l.ack(2, 3)
	for range 3 * l.cfg.ElectionTicks {
		l.tick(1)
		l.step(3, 2, HeartbeatReply{})
	}
	l.takeSent()
	l.input(func(core *Core) { core.Transfer(1, 0) })
	onlySent[TimeoutNow](l, 3)
}

// TestLearnerDropsSilentLeader: a member that may not campaign kept sending reads to a leader that was gone, and
// waited for the answers for ever.
func TestLearnerDropsSilentLeader(t *testing.T) {
	l := newHarness(t, 3, membershipOf(SuffrageVoter, SuffrageVoter, SuffrageLearner))
	l.makeFollower(1, 2)
	l.input(func(core *Core) { core.Read(7) })
	onlySent[ReadRequest](l, 1)
	l.fireElectionTimer()
	if l.leader != 0 || len(l.refused) != 1 || l.refused[0] != (Refused{Ref: 7, Reason: RefusedNoLeader}) {
		t.Fatalf("leader %v, refused %v; want no leader and read 7 refused", l.leader, l.refused)
	}
	l.wantRole(RoleFollower, 2)
}

// TestStaleFetchStartsNoSnapshot: if a Fetch found no entries in the log, the leader started a snapshot even if the
// peer had caught up meanwhile.
func TestStaleFetchStartsNoSnapshot(t *testing.T) {
	l := newHarness(t, 1, voters(3), 1, 1, 1)
	l.cfg.TailBytes = 1
	l.lead()
	l.ack(2)
	l.input(func(core *Core) { core.Applied(5, nil, false) }) // drops the applied entries from memory
	l.step(3, 2, AppendReply{Match: 4, Rejected: true, Hint: Position{1, 1}})
	if len(l.fetches) != 1 {
		t.Fatalf("fetches %v, want one", l.fetches)
	}

	l.ack(3)
	l.input(func(core *Core) { core.Fetched(Fetch{To: 3}, Span{}) })
	if len(l.streams) != 0 {
		t.Fatalf("snapshot streams to %v, want none", l.streams)
	}
}

// TestProbesAreSmall: a probe with entries that were read from the log was as large as any append, although it may be
// sent many times.
func TestProbesAreSmall(t *testing.T) {
	l := newHarness(t, 1, voters(3), 1, 1, 1)
	l.cfg.TailBytes = 1
	l.lead()
	l.ack(2)
	l.input(func(core *Core) { core.Applied(5, nil, false) })
	l.step(3, 2, AppendReply{Match: 4, Rejected: true, Hint: Position{1, 1}})
	if got := l.fetches[0].MaxBytes; got != maxProbeBytes {
		t.Fatalf("fetches %d bytes for a probe, the bound is %d", got, maxProbeBytes)
	}
}

// TestSilentPeerGetsNoSnapshot: a leader started a snapshot at every heartbeat for a peer that was down.
func TestSilentPeerGetsNoSnapshot(t *testing.T) {
	start := LogStart{Position: Position{10, 1}, Config: 1, Membership: voters(3)}
	l := harnessOf(t, Config{ID: 1}, Restored{LogStart: start, Hard: HardState{Term: 1, Commit: 10}, Applied: 10})
	l.lead()
	for range 4 * l.cfg.ElectionTicks {
		l.tick(1)
		l.ack(2)
	}

	// A new leader finds that 3 has no entries, and then 3 stops answering.
	l.step(3, 2, AppendReply{Match: 10, Rejected: true})
	if len(l.streams) != 1 {
		t.Fatalf("streams to %v, want one to 3", l.streams)
	}

	for range 4 * l.cfg.ElectionTicks {
		l.input(func(core *Core) { core.SnapshotSent(3, Position{}, false) })
		l.tick(1)
		l.ack(2)
	}

	begun := len(l.streams)
	for range 4 * l.cfg.ElectionTicks {
		l.input(func(core *Core) { core.SnapshotSent(3, Position{}, false) })
		l.tick(1)
		l.ack(2)
	}

	if len(l.streams) != begun {
		t.Fatalf("%d streams were started to a peer that is down", len(l.streams)-begun)
	}

	l.step(3, 2, HeartbeatReply{})
	l.tick(1)
	if len(l.streams) != begun+1 {
		t.Fatal("no stream is started to the peer that answers again")
	}
}

// TestAppendOfAHigherTermThanItsLeader: a follower accepted entries of a higher term than its leader's. Then it could
// not restart, because its log was ahead of its hard state.
func TestAppendOfAHigherTermThanItsLeader(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	m := Message{
		From:            2,
		To:              1,
		FromIncarnation: 1,
		Term:            2,
		Body:            Append{Prev: Position{1, 1}, Entries: commands(1, 2, 3)},
	}

	if err := l.Step(m); !errors.Is(err, ErrMalformed) {
		t.Fatalf("error %v, want %v", err, ErrMalformed)
	}

	l.wantRole(RoleFollower, 1)
}

// TestRoundIsConfirmedByASmallerQuorum: a read round that a quorum of the new membership had answered waited for
// another answer after the old membership ended.
func TestRoundIsConfirmedByASmallerQuorum(t *testing.T) {
	l := newHarness(t, 1, voters(5))
	l.lead()
	l.ack(2, 3, 4, 5)
	l.input(func(core *Core) { core.Read(7) })
	l.step(2, 2, HeartbeatReply{Read: 1})
	l.input(func(core *Core) { core.ChangeMembership(8, Change{Remove: []MemberID{4, 5}}) })
	l.ack(2, 3) // commits the joint membership, begins the final one: voters 1, 2 and 3
	l.step(2, 2, HeartbeatReply{})
	if len(l.reads) != 1 {
		t.Fatalf("granted %v, want read 7", l.reads)
	}
}

// TestForwardOfHigherTermIsRefused: a forwarded proposal of a higher term made a leader step down. Its sender
// wrongly takes this member for the leader of that term, and gets a refusal.
func TestForwardOfHigherTermIsRefused(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.lead()
	l.step(2, 9, Forward{Proposals: []Proposal{{Ref: 5, Payload: []byte("a")}}})
	l.wantRole(RoleLeader, 2)
	if got := onlySent[ForwardRefused](l, 2); got.Reason != RefusedNoLeader {
		t.Fatalf("refused as %s, want no leader", refusals[got.Reason])
	}
}

// TestTornBatchCommitsNothing: the hard state contained the commit index of entries that followed it in the same batch.
// If the batch had lost these entries, the member would have restarted with their index as committed, and applied the
// entries of a lower term that they were to replace. The log writes a batch as a whole, so this never happened in
// production code. Seeds 54908 and 65628 of TestChaos at that time, the first one that tore batches.
func TestTornBatchCommitsNothing(t *testing.T) {
	l := newHarness(t, 1, voters(3), 2, 2)
	l.slow = true
	l.step(2, 3, Append{Prev: Position{1, 1}, Commit: 3, Entries: commands(1, 3, 3)})
	if l.commit != 3 {
		t.Fatalf("commit %d, want 3", l.commit)
	}

	for i := range l.batches {
		l.batches[i].Entries = nil
	}

	l.flush()
	if again := l.restart(); again.commit != 1 || len(again.Core.log.entries) != 3 {
		t.Fatalf("starts with commit %d, want 1: 2@2 and 3@2 are in its log", again.commit)
	}
}

// TestRestartedMembersReconnect: member 1 knows an earlier incarnation of member 2, and the messages of member 2 are
// meant for an earlier incarnation of member 1. Each dropped all messages of the other. Seed 269350650862041 of node/sim.
func TestRestartedMembersReconnect(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	receive := func(incarnation, to Incarnation) []Message {
		t.Helper()
		if err := l.Step(Message{
			From:            2,
			To:              1,
			FromIncarnation: incarnation,
			ToIncarnation:   to,
			Term:            2,
			Body:            Heartbeat{},
		}); err != nil {
			t.Fatal(err)
		}
		return l.Take().Messages
	}

	mine := l.cfg.Incarnation
	receive(3, mine) // an earlier incarnation of member 2 is known
	replies := receive(4, mine+1)
	if len(replies) != 1 || replies[0].ToIncarnation != 4 {
		t.Fatalf("a heartbeat of incarnation 4 to another incarnation is answered by %+v, want an answer to incarnation 4", replies)
	}

	// A candidate gets an answer, too: it might need this member's vote, and would send its requests to the earlier
	// incarnation for ever (seed 6).
	if err := l.Step(Message{
		From:            2,
		To:              1,
		FromIncarnation: 4,
		ToIncarnation:   mine + 1,
		Term:            3,
		Body:            VoteRequest{Pre: true, Last: Position{9, 2}},
	}); err != nil {
		t.Fatal(err)
	}

	if replies := l.Take(); len(replies.Messages) != 1 || replies.Messages[0].ToIncarnation != 4 ||
		len(replies.MessagesAfterPersist) != 0 {
		t.Fatalf("a vote request to another incarnation is answered by %+v and %+v, want one message with the new incarnation",
			replies.Messages, replies.MessagesAfterPersist)
	}
	if late := receive(3, mine); len(late) != 0 {
		t.Fatalf("a heartbeat of incarnation 3 after one of incarnation 4 is answered by %+v", late)
	}
}

// TestHashesOfReplacedStateAreDropped: the points that the store had passed between the decision to install a snapshot
// and the switch to it were kept as points of the new state. A member with a correct state then received the report
// that it differs, compared the wrong points, and agreed.
func TestHashesOfReplacedStateAreDropped(t *testing.T) {
	for _, keep := range []bool{false, true} {
		restored := Restored{
			Hard:    HardState{Term: 1, Commit: 1},
			Entries: BootstrapBatch(Member{ID: 1, Name: "1"}).Entries,
		}
		start := LogStart{Position: Position{8, 1}, Config: 1, Membership: voters(3)}
		if keep { // the log continues after the snapshot, and the store is empty
			restored = Restored{
				LogStart: LogStart{Position: Position{6, 1}, Config: 1, Membership: voters(3)},
				Hard:     HardState{Term: 1, Commit: 8},
			}
			for i := Index(7); i <= 9; i++ {
				e := Entry{Index: i, Term: 1, Kind: EntryNoop}
				e.Seal()
				restored.Entries = append(restored.Entries, e)
			}
		}

		l := harnessOf(t, Config{ID: 1}, restored)
		l.makeFollower(2, 2)
		l.input(func(core *Core) { core.SnapshotReceived(2, start) })
		l.input(func(core *Core) { core.Applied(4, []StateHash{{4, 99}}, false) })
		l.input(func(core *Core) { core.Applied(8, []StateHash{{8, 8}}, true) })
		for _, p := range []StateHash{{4, 4}, {8, 8}} {
			l.step(2, 2, Heartbeat{StateHash: p, Diverged: true})
		}

		if d := l.Core.stateCheck.diverged; d != (Divergence{}) {
			t.Errorf("log kept %v: reports a divergence of its new state: %+v", keep, d)
		}

		l.step(2, 2, Heartbeat{StateHash: StateHash{8, 7}, Diverged: true})
		if d := l.Core.stateCheck.diverged; d.Index != 8 {
			t.Errorf("log kept %v: reports no divergence at the point of its new state: %+v", keep, d)
		}
	}
}
