package replica

import (
	"errors"
	"testing"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
)

// Pump passes the Raft core's output on: answers to the waiting requests, and events to the environment. These tests
// run it on the members of a simulated cluster (world_test.go).

// The Raft core identifies a request by a number, its ref. Proposals, reads and membership changes use separate ranges
// of refs. The core's answers must reach the right request, even for the first ref in each range.
func TestAnswersMatchRequests(t *testing.T) {
	_, l := singleMember(t, 27, Tuning{})
	r := l.replica

	// Register one request of each kind without passing it to the core. The test supplies the core's answers itself,
	// with r.answer(accepted, refused). A read is called a barrier, and 1000 is its deadline.
	p, err := r.Register(put(), r.Now())
	l.must(err)
	r.proposals.recordAttempt([]*Proposal{p})
	b := addBarrier(&r.reads, 1000)
	r.reads.next = firstReadRef
	ref, _ := r.reads.begin(r.now)
	done := make(chan ChangeOutcome, 1)
	change := r.registerChange(done)
	if ref != firstReadRef || change != firstChangeRef {
		t.Fatalf("read ref = %d and change ref = %d, want firstReadRef and firstChangeRef", ref, change)
	}

	// Refuse the read, and then the change.
	r.answer(nil, []raft.Refused{{Ref: ref, Reason: raft.RefusedBusy}})
	if len(r.reads.refused) != 1 || r.reads.refused[0] != b {
		t.Fatalf("refused barriers = %v, want only the test's barrier", r.reads.refused)
	}

	r.answer(nil, []raft.Refused{{Ref: change, Reason: raft.RefusedExists}})
	var refused *RefusedError
	if o := <-done; !errors.As(o.Err, &refused) || refused.Reason != raft.RefusedExists {
		t.Fatalf("outcome of the first change = %+v, want RefusedExists", o)
	}

	// A repeated answer is ignored, because the request no longer exists.
	r.answer(nil, []raft.Refused{{Ref: change, Reason: raft.RefusedExists}})

	// Refuse the proposal.
	r.answer(nil, []raft.Refused{{Ref: p.seq, Reason: raft.RefusedNoSpace}})
	if o := outcomeOf(p); o == nil || !errors.Is(o.Err, outcome.ErrNoSpace) {
		t.Fatalf("outcome of the proposal = %+v, want ErrNoSpace", o)
	}

	// Accept a second change.
	again := r.registerChange(done)
	r.answer([]raft.Accepted{{Ref: again, At: raft.Position{Index: 9, Term: 2}}}, nil)
	if o := <-done; o.Err != nil || o.At.Index != 9 {
		t.Fatalf("outcome of the second change = %+v, want success at index 9", o)
	}
}

// A follower resends its waiting requests when the leader changes, and when the same leader starts a new term. The test
// fakes these changes by altering lastStatus, with which the replica compares its current status. No message is
// delivered, so the put stays unanswered.
func TestNewTermRepeatsRequests(t *testing.T) {
	w := newCluster(t, 28, 3, Tuning{})
	for _, id := range w.ids {
		h := w.hosts[id]
		if h == w.leader() {
			continue
		}

		_, err := h.put("k", "v")
		h.must(err)

		forwards := func() int {
			n := 0
			for _, m := range w.inflight {
				if _, ok := m.Body.(raft.Forward); ok && m.From == id {
					n++
				}
			}
			return n
		}

		pumpTwice := func() int {
			h.replica.Pump() // detects the change
			h.replica.Pump() // sends the request
			return forwards()
		}

		before := forwards()
		if got := pumpTwice(); got != before {
			t.Fatalf("Forward messages without any change = %d, want %d", got, before)
		}

		h.replica.lastStatus.Term--
		if got := pumpTwice(); got != before+1 {
			t.Fatalf("Forward messages after a term change = %d, want %d", got, before+1)
		}

		// A new leader also makes the follower retry a read that the old leader has refused.
		h.replica.reads.refused = []*Barrier{NewBarrier()}
		h.replica.lastStatus.Leader++
		if got := pumpTwice(); got != before+2 {
			t.Fatalf("Forward messages after a leader change = %d, want %d", got, before+2)
		}
		if got := len(h.replica.reads.rounds); got != 1 {
			t.Fatalf("read rounds after a leader change = %d, want 1 for the refused read", got)
		}
	}
}

// Each member's last RoleChanged event matches its current role and term.
func TestEventsMatchStatus(t *testing.T) {
	w := newCluster(t, 29, 3, Tuning{})
	w.hosts[w.leader().id].crash()
	w.until("another leader", func() bool { return w.leader() != nil })
	for _, id := range w.ids {
		h := w.hosts[id]
		if !h.up() {
			continue
		}

		var last raft.RoleChanged
		for _, e := range h.events {
			if x, ok := e.(raft.RoleChanged); ok {
				last = x
			}
		}

		if b := h.replica.BasicStatus(); last.Role != b.Role || last.Term != b.Term {
			t.Errorf("member %d: last event = %v, want role %v in term %d", id, last, b.Role, b.Term)
		}
	}
}
