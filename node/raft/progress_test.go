package raft

import (
	"slices"
	"testing"
)

// TestProgressWindow moves one peer through all replication modes, and checks the window of in-flight appends after
// each step.
func TestProgressWindow(t *testing.T) {
	cfg := Config{MaxInflightMessages: 3, MaxInflightBytes: 10}
	// run returns consecutive entries with the given payload sizes.
	run := func(from Index, sizes ...int) []Entry {
		var entries []Entry
		for i, n := range sizes {
			entries = append(entries, Entry{Index: from + Index(i), Payload: make([]byte, n)})
		}
		return entries
	}

	// A probe sends one append, and pauses until it is answered.
	p := &progress{id: 2}
	p.becomeProbe(5)
	if p.mode != ModeProbe || p.next != 5 || p.isPaused(&cfg) {
		t.Fatalf("a probe at 5 begins as %+v", p)
	}

	p.sent(run(5, 1))
	if !p.isPaused(&cfg) || p.next != 5 || len(p.inflight) != 0 {
		t.Fatalf("after one probe %+v, want no second one before an answer", p)
	}
	if !p.acked(4) || p.match != 4 || p.next != 5 || p.acked(4) || p.acked(3) || p.match != 4 {
		t.Fatalf("acks of 4, 4 and 3 make %+v", p)
	}

	// A stream sends appends until it reaches one of the limits.
	p.becomeStream()
	if p.mode != ModeStream || p.next != 5 || p.probeSent || p.isPaused(&cfg) {
		t.Fatalf("a stream behind 4 begins as %+v", p)
	}

	p.sent(nil)
	if len(p.inflight) != 0 || p.next != 5 {
		t.Fatalf("an empty append counts as in flight: %+v", p)
	}

	p.sent(run(5, 2, 3))
	p.sent(run(7, 4))
	if p.next != 8 || p.inflightBytes != 9 || !slices.Equal(p.inflight, []inflightAppend{{6, 5}, {7, 4}}) ||
		p.isPaused(&cfg) {
		t.Fatalf("two appends in flight: %+v", p)
	}

	p.sent(run(8, 1)) // reaches both limits
	if !p.isPaused(&cfg) || p.inflightBytes != 10 {
		t.Fatalf("three appends of 10 bytes: %+v", p)
	}

	p.acked(5) // index 5 is in the middle of the first append, which stays in flight
	if len(p.inflight) != 3 || p.match != 5 || p.next != 9 {
		t.Fatalf("an ack of 5: %+v", p)
	}

	p.acked(6)
	if !slices.Equal(p.inflight, []inflightAppend{{7, 4}, {8, 1}}) || p.inflightBytes != 5 || p.isPaused(&cfg) {
		t.Fatalf("an ack of 6: %+v", p)
	}

	p.sent(run(9, 5))
	if len(p.inflight) != 3 || !p.isPaused(&cfg) {
		t.Fatalf("full again: %+v", p)
	}

	p.acked(20) // the peer has more entries than were sent
	if p.match != 20 || p.next != 21 || len(p.inflight) != 0 || p.inflightBytes != 0 {
		t.Fatalf("an ack of 20: %+v", p)
	}

	p.sent(run(21, 10))
	if !p.isPaused(&cfg) {
		t.Fatalf("10 bytes in flight of 10: %+v", p)
	}

	p.becomeProbe(3) // next must not go below match+1
	if p.next != 21 || p.probeSent || p.fetching || len(p.inflight) != 0 || p.inflightBytes != 0 {
		t.Fatalf("a probe behind the match: %+v", p)
	}

	p.mode = ModeSnapshot
	if !p.isPaused(&cfg) {
		t.Fatal("more could be sent during a snapshot")
	}
}

// TestAlive checks that a peer counts as alive in the CheckQuorum period in which it replied, and in the following
// period.
func TestAlive(t *testing.T) {
	for _, c := range []struct{ active, recent, want bool }{
		{false, false, false},
		{true, false, true},
		{false, true, true},
		{true, true, true},
	} {
		if got := (&progress{active: c.active, activeBefore: c.recent}).alive(); got != c.want {
			t.Errorf("active %v, recent %v: alive %v", c.active, c.recent, got)
		}
	}
}
