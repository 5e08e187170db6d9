package main

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// TestTerm: leases expire within the second that begins at due, whenever they are granted.
func TestTerm(t *testing.T) {
	const seed = 11
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	begun := time.Unix(1000, 123456789)
	due := term{begun: begun, due: begun.Add(90 * time.Second)}

	for range 10_000 {
		now := begun.Add(time.Duration(rng.Int64N(int64(80 * time.Second))))
		ttl, wait := due.secondsFor(now)
		ends := now.Add(wait).Add(time.Duration(ttl) * time.Second)
		if wait < 0 || wait >= time.Second || ends.Before(due.due) || !ends.Before(due.due.Add(time.Second)) {
			t.Fatalf("granted %v in, waits %v and ends %v after due", now.Sub(begun), wait, ends.Sub(due.due))
		}
	}
}

// TestLeasesVerdict: every requirement that is not met is an error.
func TestLeasesVerdict(t *testing.T) {
	ms := func(all ...int) (took []time.Duration) {
		for _, n := range all {
			took = append(took, time.Duration(n)*time.Millisecond)
		}
		return took
	}

	good := leaseFigures{
		impact: impact{capacity: 10, rate: 3, before: ms(1, 2), during: ms(1, 4)},
		gone:   3 * time.Second,
	}
	slow := good
	slow.during = ms(50)

	for what, spoil := range map[string]func(*leaseFigures){
		"":            func(*leaseFigures) {},
		"not gone":    func(f *leaseFigures) { f.gone = 0 },
		"within 10s":  func(f *leaseFigures) { f.gone = 11 * time.Second },
		"puts failed": func(f *leaseFigures) { f.failed = 1 },
	} {
		f := good
		spoil(&f)
		runs := []leaseFigures{f}
		if f.gone > 0 { // a high p99 is no error
			runs = []leaseFigures{good, f, slow}
		}

		var said strings.Builder
		var o leaseOptions
		o.progress = func(format string, _ ...any) { said.WriteString(format) }
		err := o.checkRuns(runs)
		if (err == nil) != (what == "") || (err != nil && !strings.Contains(err.Error(), what)) {
			t.Errorf("%q: %v", what, err)
		}
		if met := strings.Contains(said.String(), "met:"); met != (what == "") {
			t.Errorf("%q: reported as met: %v", what, met)
		}
	}
}

func TestBetween(t *testing.T) {
	at := time.Unix(100, 0)
	all := []sample{{at, 5}, {at.Add(1), 3}, {at.Add(2), 4}, {at.Add(3), 9}}
	if got := between(all, at.Add(1), at.Add(3)); len(got) != 2 || got[0] != 3 || got[1] != 4 {
		t.Errorf("%v", got)
	}
}

func TestParseLeases(t *testing.T) {
	for _, bad := range [][]string{{"x"}, {"--raftsman="}, {"--share=0"}, {"--leases=0"}} {
		if _, err := parseLeases(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
	if o, err := parseLeases([]string{"--raftsman=r"}); err != nil || o.leases != 100_000 || o.share != 0.3 {
		t.Errorf("%+v, %v", o, err)
	}
}
