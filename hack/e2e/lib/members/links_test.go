package members

import (
	"testing"
	"time"
)

// TestLinkDrops: each fault drops the packets that it names, and passes the most similar other ones.
func TestLinkDrops(t *testing.T) {
	now := time.Now()
	old := flow{from: 0, to: 1, fromPort: 40000, toPort: 2380}
	recent := flow{from: 0, to: 1, fromPort: 40001, toPort: 2380}
	accepted := flow{from: 0, to: 1, fromPort: 2380, toPort: 40002}

	for name, c := range map[string]struct {
		link            Link
		dropped, passed segment
	}{
		"one way": {Link{Loss: 1}, segment{flow: old}, segment{flow: old.reverse()}},
		"MTU":     {Link{MTU: 1400}, segment{flow: old, bytes: 1401}, segment{flow: old, bytes: 1400}},
		"egress":  {Link{DenyEgress: true}, segment{flow: old}, segment{flow: accepted}},
		"silence": {Link{SilentBefore: now}, segment{flow: old}, segment{flow: recent, opens: true}},
	} {
		l := links{opened: map[flow]time.Time{}}
		l.route(segment{flow: old, opens: true}, now.Add(-time.Second))
		l.route(segment{flow: accepted.reverse(), opens: true}, now.Add(-time.Second))
		l.faults.Links[0][1] = c.link

		if _, ok := l.route(c.dropped, now); ok {
			t.Errorf("%s: %+v arrives", name, c.dropped)
		}
		if _, ok := l.route(c.passed, now); !ok {
			t.Errorf("%s: %+v is dropped", name, c.passed)
		}
	}
}

// TestBandwidth: the packets to both peers share the bandwidth of a member, and its queue is bounded.
func TestBandwidth(t *testing.T) {
	now := time.Now()
	var l links
	l.faults.BitsPerSecond[0] = 8_000_000

	for i := 1; i <= 110; i++ {
		arrival, ok := l.route(segment{flow: flow{to: 1 + i%2}, bytes: 1000}, now)
		want := time.Duration(i) * time.Millisecond
		if ok != (want <= queueTime) || (ok && arrival.Sub(now) != want) {
			t.Fatalf("packet %d: arrives=%v after %v", i, ok, arrival.Sub(now))
		}
	}
}
