package raft

import (
	"errors"
	"math"
	"math/rand/v2"
	"testing"
)

// These tests give a member input that no correct peer would send, and check that it does no harm. harnessInRole
// returns the member under test, which is member 1 of three voters and is in term 5. As a follower it follows member 2,
// and has committed index 1.

// TestSecondLeaderOfATerm checks that an append from a second leader of the current term is rejected. A follower keeps
// its leader, and a leader steps down.
func TestSecondLeaderOfATerm(t *testing.T) {
	// A leader that has stepped down knows no leader, which is written as 0.
	for role, wantLeader := range map[Role]MemberID{RoleFollower: 2, RoleLeader: 0} {
		h := harnessInRole(t, role)
		last := h.log.last

		err := h.Step(Message{
			From:            3,
			To:              1,
			FromIncarnation: 1,
			Term:            5,
			Body:            sampleBody(h, "Append", 5),
		})

		h.wantRole(RoleFollower, 5)
		if !errors.Is(err, ErrMalformed) {
			t.Errorf("%v: error = %v, want ErrMalformed", role, err)
		}
		checkEqual(t, role.String()+": leader", h.leader, wantLeader)
		checkEqual(t, role.String()+": last position", h.log.last, last)
	}
}

// TestFutureReadRoundIsRejected checks that a reply to a read round that has not begun is an error, and grants no read.
func TestFutureReadRoundIsRejected(t *testing.T) {
	h := harnessInRole(t, RoleLeader)
	err := h.Step(Message{
		From:            2,
		To:              1,
		FromIncarnation: 1,
		Term:            5,
		Body:            HeartbeatReply{Read: h.readSeq + 1},
	})

	h.run()
	if !errors.Is(err, ErrMalformed) {
		t.Errorf("Step: error = %v, want ErrMalformed", err)
	}
	requireSlice(t, "granted reads", h.reads)
}

// TestCommitBeyondTheLogIsIgnored checks that a follower ignores a heartbeat's commit index if its log is shorter.
func TestCommitBeyondTheLogIsIgnored(t *testing.T) {
	h := harnessInRole(t, RoleFollower)
	h.step(2, 5, Heartbeat{Commit: h.log.last.Index + 1})
	if h.commit != 1 {
		t.Errorf("the commit index is %d, want 1", h.commit)
	}
}

// TestImpossibleSnapshotsAreIgnored checks that a follower in term 5 installs no snapshot with an implausible position
// or membership. A LogStart is written as {position, index of the membership, membership}.
func TestImpossibleSnapshotsAreIgnored(t *testing.T) {
	for _, start := range []LogStart{
		{Position{math.MaxUint64, 5}, 1, voters(3)},  // the index would overflow
		{Position{9, 6 + MaxTermJump}, 1, voters(3)}, // the term is too far ahead
		{Position{9, 0}, 1, voters(3)},               // no entry has term 0
		{Position{9, 5}, 10, voters(3)},              // the membership is newer than the snapshot
		{Position{9, 5}, 1, Membership{}},            // there are no voters
	} {
		h := harnessInRole(t, RoleFollower)
		h.SnapshotReceived(2, start)
		if h.Take().Install != nil {
			t.Errorf("the implausible snapshot %+v was installed, want it ignored", start)
		}
	}
}

// fuzzInput turns the fuzzer's bytes into values. Most values are small, and therefore close to the member's state, but
// some are near the maximum.
type fuzzInput []byte

// number consumes one byte. It returns a number from 0 to 9 or, rarely, one of the six largest uint64 values.
func (in *fuzzInput) number() uint64 {
	if len(*in) == 0 {
		return 0
	}
	b := (*in)[0]
	*in = (*in)[1:]
	if b >= 250 {
		return math.MaxUint64 - uint64(255-b)
	}
	return uint64(b % 10)
}

func (in *fuzzInput) flag() bool         { return in.number()%2 == 1 }
func (in *fuzzInput) index() Index       { return Index(in.number()) }
func (in *fuzzInput) position() Position { return Position{in.index(), Term(in.number())} }

// membership returns a subset of the members 1 to 4, with any suffrages.
func (in *fuzzInput) membership() Membership {
	var m Membership
	for id := range MemberID(4) {
		if s := Suffrage(in.number() % 5); s != 0 {
			m.Members = append(m.Members, Member{ID: id + 1, Suffrage: s})
		}
	}
	return m
}

// entries returns up to two entries that follow at. The payload is always a membership, so it is valid for any kind.
func (in *fuzzInput) entries(at Position) (all []Entry) {
	for range in.number() % 3 {
		at = Position{at.Index + 1, at.Term + Term(in.number()%2)}
		all = append(all, sealed(at.Index, at.Term, EntryKind(1+in.number()%3), in.membership().AppendTo(nil)))
	}
	return all
}

// body returns a message body of any type, or nil. Only one type is returned, so all types share the same few input
// values: a position, a number and two flags.
func (in *fuzzInput) body(h *harness) Body {
	kind := in.number()*10 + in.number()
	at := in.position()
	n := in.number()
	flag1 := in.flag()
	flag2 := in.flag()
	// Often use a position that the member's log holds, so that the message gets past the consistency check.
	if term, ok := h.log.term(at.Index); ok && in.flag() {
		at.Term = term
	}

	entries := in.entries(at)
	hash := StateHash{Index: at.Index, Sum: uint32(n)}
	space := Space{Low: flag1, Out: flag2}
	const pendingRead = 70 // the request ID of the read that harnessInRole leaves pending

	all := []Body{
		VoteRequest{Pre: flag1, Transfer: flag2, Campaign: n, Last: at},
		VoteReply{Pre: flag1, Granted: flag2, Campaign: h.Core.campaign},
		Append{Prev: at, Commit: Index(n), Entries: entries},
		AppendReply{Match: Index(n), Rejected: flag1, Hint: at},
		Heartbeat{
			Commit:     at.Index,
			Read:       n,
			Space:      space,
			StateHash:  hash,
			Diverged:   flag1,
			NoReply:    flag2,
			Replicated: Index(n),
			Compacted:  at.Index,
		},
		HeartbeatReply{Read: n, Space: space, StateHash: hash, Delay: int(n)},
		TimeoutNow{},
		Forward{Proposals: []Proposal{{Ref: n, Grows: flag1, Repairs: !flag1, Payload: []byte("p")}}},
		ForwardRefused{Refs: []uint64{n}, Reason: Refusal(n)},
		ReadRequest{Ref: n},
		ReadReply{Ref: pendingRead, Index: at.Index, Reason: Refusal(n)},
		NotMember{Config: at.Index},
		RepairRequest{From: at.Index, To: Index(n)},
		RepairReply{First: Index(n), Entries: entries},
		SnapshotRequest{Min: Index(n), Committed: at},
		nil,
	}
	return all[kind%uint64(len(all))]
}

// FuzzStep checks that no sequence of messages, snapshots and questions makes a member panic, lowers its term or commit
// index, or leaves its disk in a state from which it cannot restart.
func FuzzStep(f *testing.F) {
	for seed := range uint64(200) {
		rng, data := rand.New(rand.NewPCG(seed, 0)), make([]byte, 1000)
		for i := range data {
			data[i] = byte(rng.Uint32())
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		in := fuzzInput(data)
		h := harnessInRole(t, Role(in.number()%4))
		for len(in) > 0 {
			term := h.hard.Term
			commit := h.commit
			from := MemberID(in.number() % 5)
			switch in.number() {
			case 0:
				h.tick(2 * int(in.number()%10))
			case 1:
				start := LogStart{Position: in.position(), Config: in.index(), Membership: in.membership()}
				h.SnapshotReceived(from, start)
			case 2:
				h.Answer(from, Question{
					Report: Report(in.number()),
					Index:  in.index(),
					Term:   Term(in.number()),
					Sum:    uint32(in.number()),
				})
			default:
				// number()/9 is usually 0, so most messages have the sender's known incarnation and the member's term.
				m := Message{
					From:            from,
					To:              1,
					FromIncarnation: h.incarnations[from] + Incarnation(in.number()/9),
					Term:            term + Term(in.number()/9),
					Body:            in.body(h),
				}
				err := h.Step(m)
				if err != nil && (!errors.Is(err, ErrMalformed) || h.hard.Term != term || h.commit != commit) {
					t.Fatalf("Step(%+v) = %v, term %d -> %d, commit index %d -> %d; want ErrMalformed and no change",
						m, err, term, h.hard.Term, commit, h.commit)
				}
			}

			h.run()
			if h.hard.Term < term || h.commit < commit {
				t.Fatalf("term %d -> %d, commit index %d -> %d; neither may decrease",
					term, h.hard.Term, commit, h.commit)
			}
		}

		// restart fails the test if New rejects the state on the disk.
		h.restart()
	})
}
