package runner

import (
	"testing"
	"time"

	"raftsman.dev/node/raft"
)

// span returns n entries of 1 KiB each, starting at an index.
func span(from raft.Index, n int) raft.Span {
	payload := make([]byte, 1<<10)
	s := raft.Span{Prev: raft.Position{Index: from - 1}}
	for i := range n {
		s.Entries = append(s.Entries, raft.Entry{Index: from + raft.Index(i), Payload: payload})
	}
	return s
}

// simulateCatchUp returns how long a learner takes to catch up, while perSecond entries of 1 KiB are committed per
// second.
func simulateCatchUp(t *testing.T, behind raft.Index, perSecond float64) time.Duration {
	t.Helper()
	start := time.Unix(0, 0)
	now := start
	p := newCatchUp(32<<20, func() time.Time { return now })
	commit := func() raft.Index { return behind + raft.Index(now.Sub(start).Seconds()*perSecond) }
	from := raft.Index(1)

	for range 1_000_000 {
		if from+64 > commit() { // close enough for a promotion
			return now.Sub(start)
		}
		n := min(catchUpBytes>>10, commit()-from+1)
		now = now.Add(p.delay(7, span(from, int(n)), commit()) + time.Millisecond)
		from += n
	}

	t.Fatalf("%d entries behind at %v/s: never caught up", behind, perSecond)
	return 0
}

func TestLearnerCatchesUpAtABoundedRate(t *testing.T) {
	for _, c := range []struct {
		behind          raft.Index
		perSecond       float64
		atLeast, atMost time.Duration
	}{
		{100_000, 0, 24 * time.Second, 26 * time.Second},    // no writes: the full rate, 4096 entries per second
		{100_000, 1000, 30 * time.Second, 35 * time.Second}, // the rate minus the new writes
		// Clients write faster than the rate: three times their rate.
		{100_000, 10_000, 3 * time.Second, 8 * time.Second},
		{100_000, 60_000, 400 * time.Millisecond, time.Minute}, // no delay at all
	} {
		if took := simulateCatchUp(t, c.behind, c.perSecond); took < c.atLeast || took > c.atMost {
			t.Errorf("%d behind at %v/s: caught up in %v, want %v to %v",
				c.behind, c.perSecond, took, c.atLeast, c.atMost)
		}
	}
}

func TestFirstEntriesAreNotDelayed(t *testing.T) {
	now := time.Unix(0, 0)
	p := newCatchUp(1<<20, func() time.Time { return now })
	if d := p.delay(7, span(1, catchUpBytes>>10), 1000); d != 0 {
		t.Errorf("the first entries to a learner are delayed by %v", d)
	}
	if d := p.delay(7, span(300, catchUpBytes>>10), 1000); d != 2*time.Second {
		t.Errorf("256 KiB at 128 KiB per second are delayed by %v", d)
	}

	now = now.Add(5 * time.Second)
	if d := p.delay(7, span(600, catchUpBytes>>10), 1000); d != 0 {
		t.Errorf("entries to a learner are delayed by %v after a pause that was long enough", d)
	}

	p.retain(raft.Membership{})
	if n := len(p.mu.learners); n != 0 {
		t.Errorf("%d removed members are still tracked", n)
	}
}
