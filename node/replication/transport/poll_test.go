package transport

import (
	"bytes"
	"context"
	"encoding/hex"
	"reflect"
	"testing"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/version"
)

// A member does not act on a single peer's report about it, such as "you were removed". It first polls the members at
// all known addresses, which are those from the membership or from discovery. Each answers yes, no or unknown.
//
// The tests run real transports. start returns a testMember, which replies to every poll with the value in its field
// answer. Its channels, such as connected and received, deliver the transport's callbacks.

func votersOf(ids ...raft.MemberID) (m raft.Membership) {
	for _, id := range ids {
		m.Members = append(m.Members, raft.Member{ID: id, Suffrage: raft.SuffrageVoter})
	}
	return m
}

// setKnownAddresses adds member id to e's membership with the given addresses, without connecting to it.
func (e *testMember) setKnownAddresses(id raft.MemberID, addresses ...string) {
	e.Transport.mu.Lock()
	defer e.Transport.mu.Unlock()
	e.Transport.mu.peers[id] = &peer{
		t:        e.Transport,
		id:       id,
		hints:    addresses,
		isMember: true,
		cancel:   func() {},
	}
}

// Member 1 of three polls the other two, which answer with the given verdicts and membership. A report is confirmed if
// a quorum without member 1 answers yes. It is refuted if no member answers yes, and the members that answer no form a
// quorum with member 1.
func TestPoll(t *testing.T) {
	const (
		yes     = raft.VerdictYes
		no      = raft.VerdictNo
		unknown = raft.VerdictUnknown
	)
	for name, c := range map[string]struct {
		report             raft.Report
		verdicts           [2]raft.Verdict // from members 2 and 3
		theirs             raft.Membership // the membership in both answers
		confirmed, refuted bool
	}{
		"both agree": {
			report:    raft.ReportDiverged,
			verdicts:  [2]raft.Verdict{yes, yes},
			theirs:    votersOf(1, 2, 3),
			confirmed: true,
		},
		// A divergence is counted in member 1's own membership, so the other membership in this answer does not matter.
		"one agrees": {
			report:   raft.ReportDiverged,
			verdicts: [2]raft.Verdict{yes, unknown},
			theirs:   votersOf(2),
		},
		"they disagree": {
			report:   raft.ReportDiverged,
			verdicts: [2]raft.Verdict{yes, no},
			theirs:   votersOf(1, 2, 3),
		},
		"one denies": {
			report:   raft.ReportDiverged,
			verdicts: [2]raft.Verdict{unknown, no},
			theirs:   votersOf(1, 2, 3),
			refuted:  true,
		},
		"neither knows": {
			report:   raft.ReportDiverged,
			verdicts: [2]raft.Verdict{unknown, unknown},
			theirs:   votersOf(1, 2, 3),
		},
		// A removal is counted in the membership from the answers, because member 1 may not know the current one.
		"one of two remaining members agrees": {
			report:   raft.ReportRemoved,
			verdicts: [2]raft.Verdict{yes, unknown},
			theirs:   votersOf(2, 3),
		},
		"the only remaining member agrees": {
			report:    raft.ReportRemoved,
			verdicts:  [2]raft.Verdict{yes, unknown},
			theirs:    votersOf(2),
			confirmed: true,
		},
	} {
		a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, nil)
		for i, verdict := range c.verdicts {
			x := start(t, Identity{Member: raft.MemberID(2 + i), Cluster: 9, Incarnation: 1}, nil)
			x.answer.Store(&raft.Answer{Verdict: verdict, Membership: c.theirs})
			a.setKnownAddresses(x.self().Member, x.address)
		}
		got := a.Poll(t.Context(), raft.Question{Report: c.report}, votersOf(1, 2, 3))
		if got.Confirmed != c.confirmed {
			t.Errorf("%s: Confirmed = %t, want %t", name, got.Confirmed, c.confirmed)
		}
		if got.Refuted != c.refuted {
			t.Errorf("%s: Refuted = %t, want %t", name, got.Refuted, c.refuted)
		}
	}
}

// A member can be added before it runs, and the cluster later assigns that member's ID to one empty data directory, the
// assignee. Here the directory with ID 9 expects to be assigned member ID 4 in cluster 7. It asks voters 1 and 2 of
// three to confirm, so it needs both. Voter 1 always agrees, and the cases vary the answer of voter 2.
func TestAssignmentNeedsAQuorum(t *testing.T) {
	answer := func(verdict raft.Verdict, assigned raft.MemberID) *raft.Answer {
		m := votersOf(1, 2, 3)
		m.Members = append(m.Members, raft.Member{ID: assigned, Suffrage: raft.SuffrageLearner, Assignee: 9})
		return &raft.Answer{Verdict: verdict, Membership: m}
	}

	for name, c := range map[string]struct {
		second *raft.Answer
		want   bool
	}{
		"both agree":              {answer(raft.VerdictYes, 4), true},
		"only one agrees":         {answer(raft.VerdictNo, 4), false},
		"one confirms another ID": {answer(raft.VerdictYes, 5), false},
	} {
		assignee := start(t, Identity{Member: 9, Incarnation: 1}, nil)
		for i, a := range []*raft.Answer{answer(raft.VerdictYes, 4), c.second} {
			x := start(t, Identity{Member: raft.MemberID(1 + i), Cluster: 7, Incarnation: 1}, nil)
			x.answer.Store(a)
			assignee.setKnownAddresses(x.self().Member, x.address)
		}
		if got := assignee.ConfirmAssignment(t.Context(), 7, 4); got != c.want {
			t.Errorf("%s: ConfirmAssignment = %t, want %t", name, got, c.want)
		}
	}
}

// A message with a term far ahead closes the connection, unless a member at a known address confirms that term.
func TestTermJump(t *testing.T) {
	a, b := startTwo(t, version.Supported(), version.Supported(), 1, DiskState{})
	b.setKnownAddresses(1, a.address)
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})

	// send makes a send b a heartbeat with the given term. When b polls a about that term, a answers with verdict.
	send := func(verdict raft.Verdict, term raft.Term) {
		a.answer.Store(&raft.Answer{Verdict: verdict})
		await(t, "a connection", a.connected)
		a.Send([]raft.Message{{To: 2, Term: term, Body: raft.Heartbeat{}}})
	}

	// b receives only the second heartbeat, although its term is even higher.
	send(raft.VerdictNo, 2*raft.MaxTermJump)
	await(t, "the end of the connection", a.unreachable)
	send(raft.VerdictYes, 1<<50)
	if m := await(t, "the confirmed term", b.received); m.Term != 1<<50 {
		t.Errorf("received term %d, want only the confirmed term 2^50", m.Term)
	}
}

// An incarnation is roughly the start time in milliseconds. One that is far ahead of the clock would lock out all later
// restarts, so it is accepted only if it answers at a known address, as after a start with a wrong clock.
func TestIncarnationJump(t *testing.T) {
	for name, c := range map[string]struct {
		lead                        time.Duration
		known, discovered, accepted bool
	}{
		"within the bound":                 {lead: maxIncarnationLead / 2, accepted: true},
		"beyond the bound":                 {lead: 2 * maxIncarnationLead},
		"at its address in the membership": {lead: 2 * maxIncarnationLead, known: true, accepted: true},
		"at an address from discovery":     {lead: 2 * maxIncarnationLead, discovered: true, accepted: true},
	} {
		incarnation := raft.Incarnation(time.Now().Add(c.lead).UnixMilli())
		dialer := start(t, Identity{Member: 2, Cluster: 9, Incarnation: incarnation}, nil)
		a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1}, func(context.Context) ([]string, error) {
			return []string{dialer.address}, nil
		})

		switch {
		case c.known:
			a.setKnownAddresses(2, dialer.address)
		case c.discovered:
			a.SetPeers([]Peer{{ID: 2}})
			await(t, "a connection", a.connected)
		default:
			// The dialer is a member, but has no known address.
			a.setKnownAddresses(2)
		}

		conn, _, err := dialer.open(t.Context(), kindMessages, a.address, 1)
		if (err == nil) != c.accepted {
			t.Errorf("%s: the handshake returns %v, want accepted %t", name, err, c.accepted)
		}
		if err == nil {
			conn.Close()
		}
	}
}

// A member does not act on a rollback report that comes only from a dialer, or from the address that the dialer
// reported for itself.
func TestReportFromAnUnknownAddress(t *testing.T) {
	liar, b := startTwo(t, version.Supported(), version.Supported(), 1, DiskState{})

	// The liar has a false record of b, by which b looks rolled back. b knows only the address that the liar reports.
	liar.handshaker.records.update(Identity{Member: 2, Incarnation: 99}, ReportedState{})
	b.setKnownAddresses(1)
	b.Transport.mu.peers[1].reportedAddress = liar.address

	if _, _, err := liar.connect(t.Context(), kindMessages, b.address, 2); err == nil {
		t.Error("the handshake from the liar to b succeeded, want an error")
	}
	if _, _, err := b.dialPeer(t.Context(), kindMessages, 1); err == nil {
		t.Error("the handshake from b to the liar succeeded, want an error")
	}
	if n := len(b.rolledBack); n > 0 {
		t.Errorf("RolledBack was called %d times, want 0", n)
	}
	if b.ctx.Err() != nil {
		t.Error("b isolated itself because of an unverified report")
	}
}

func TestGoldenQuestion(t *testing.T) {
	b := encodeQuestion(raft.Question{Report: raft.ReportConflict, Index: 4, Term: 5, Sum: 6})
	const want = "030400000000000000050000000000000006000000"
	if got := hex.EncodeToString(b[:len(b)-sumSize]); got != want {
		t.Errorf("encoded question = %s, want %s; a format change needs a new version", got, want)
	}
}

// FuzzQuestionAndAnswer gives arbitrary bytes a valid checksum. Whatever is then decoded must survive a round trip.
func FuzzQuestionAndAnswer(f *testing.F) {
	for _, b := range [][]byte{
		encodeQuestion(raft.Question{Report: 1, Index: 2, Term: 3, Sum: 4}),
		encodeAnswer(raft.Answer{Verdict: 1, Membership: votersOf(1, 2)}),
	} {
		f.Add(b[:len(b)-4])
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		b := appendSum(bytes.Clone(content))
		if q, err := readQuestion(bytes.NewReader(b)); err == nil && !bytes.HasPrefix(b, encodeQuestion(q)) {
			t.Fatalf("%x was read as %+v, which is encoded as %x", b, q, encodeQuestion(q))
		}
		if a, err := readAnswer(bytes.NewReader(b)); err == nil {
			if again, err := readAnswer(bytes.NewReader(encodeAnswer(a))); err != nil || !reflect.DeepEqual(again, a) {
				t.Fatalf("%+v is encoded and read as %+v with error %v, want the same answer", a, again, err)
			}
		}
	})
}
