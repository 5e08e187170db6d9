package clustertime

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/raft"
)

const (
	// start is the true time at which the monotonic clock is 0.
	start = 1_800_000_000 * time.Second
	// unknown stands for the clock of a peer that has not answered.
	unknown = time.Duration(math.MinInt64)
)

// machine is member 1 of a cluster, with clocks that the test sets.
type machine struct {
	*Clock
	monotonic, wallError time.Duration
}

// newMachine returns member 1 of a cluster of voters, with the IDs from first to last.
func newMachine(first, last raft.MemberID) *machine {
	m := &machine{}
	m.Clock = New(1, func() (time.Duration, time.Duration) { return start + m.monotonic + m.wallError, m.monotonic })

	var membership raft.Membership
	for id := first; id <= last; id++ {
		membership.Members = append(membership.Members, raft.Member{ID: id, Suffrage: raft.SuffrageVoter})
	}
	m.SetMembership(membership)
	return m
}

// measure records the answer of a peer whose clock has the given error. The two directions take there and back.
func (m *machine) measure(peer raft.MemberID, peerError, there, back time.Duration) {
	asked := m.monotonic
	m.monotonic += there + back
	if peerError != unknown {
		m.Record(peer, asked, start+asked+there+peerError)
	}
}

// timeError returns how far the reading is ahead of the true time.
func (m *machine) timeError(r Reading) time.Duration {
	return time.Duration(r.Time.UnixNano()) - start - m.monotonic
}

func TestRead(t *testing.T) {
	const minute = time.Minute
	for name, test := range map[string]struct {
		errors      []time.Duration // of the member's own clock, and then of each peer's
		wantError   time.Duration
		isConfirmed bool
		problem     string
	}{
		"a single member":         {[]time.Duration{minute}, minute, true, ""},
		"a peer is wrong":         {[]time.Duration{0, minute, 0}, 0, true, ""},
		"it is ahead":             {[]time.Duration{minute, 0, 0}, 0, true, "1m0s ahead of"},
		"it is behind":            {[]time.Duration{-minute, 0, 0}, 0, true, "1m0s behind"},
		"it is almost right":      {[]time.Duration{Tolerance, 0, 0}, 0, true, ""},
		"a peer is down":          {[]time.Duration{0, 0, unknown}, 0, true, ""},
		"all peers are down":      {[]time.Duration{minute, unknown, unknown}, minute, false, ""},
		"one against one":         {[]time.Duration{minute, 0, unknown}, minute, false, "differ by 1m0s"},
		"two of five are wrong":   {[]time.Duration{minute, minute, 0, 0, 0}, 0, true, "ahead of"},
		"two wrong, two are down": {[]time.Duration{0, minute, minute, unknown, unknown}, 0, false, "no majority"},
		"two against two":         {[]time.Duration{0, 0, minute, minute}, 0, false, "no majority"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(1, raft.MemberID(len(test.errors)))
			m.wallError = test.errors[0]
			for i, peerError := range test.errors[1:] {
				m.measure(raft.MemberID(i+2), peerError, 0, 0)
			}

			r := m.Read()
			if got := m.timeError(r); got != test.wantError || r.IsConfirmed() != test.isConfirmed {
				t.Errorf("error = %v, confirmed = %t, want %v, %t",
					got, r.IsConfirmed(), test.wantError, test.isConfirmed)
			}
			if got := r.Problem(); (got == "") != (test.problem == "") || !strings.Contains(got, test.problem) {
				t.Errorf("Problem = %q, want %q", got, test.problem)
			}
		})
	}
}

// Whatever the delays, and whichever peers are down, a minority of wrong clocks neither moves a right clock nor gets a
// wrong time confirmed.
func TestMinorityOfWrongClocks(t *testing.T) {
	for seed := range uint64(5000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		random := func(most time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(most))) }
		voters := 1 + rng.IntN(7)
		first := 1 + rng.IntN(2) // with 2, the member is a learner
		m := newMachine(raft.MemberID(first), raft.MemberID(first+voters-1))

		errors := make([]time.Duration, first+voters)
		for _, i := range rng.Perm(voters)[:voters/2] {
			errors[first+i] = random(10*time.Second) - 5*time.Second
		}
		m.wallError = errors[1]
		for range rng.IntN(20) {
			if peer := first + rng.IntN(voters); peer != 1 {
				m.measure(raft.MemberID(peer), errors[peer], random(Tolerance), random(Tolerance/10))
			}
		}

		r := m.Read()
		if got := m.timeError(r); (r.IsConfirmed() && got.Abs() > Tolerance) || (m.wallError == 0 && got != 0) {
			t.Fatalf("seed %d: with the errors %v, the reading %+v is wrong by %v", seed, errors, r, got)
		}
	}
}

func TestOwnStepIsCorrectedAtOnce(t *testing.T) {
	m := newMachine(1, 3)
	m.measure(2, 0, time.Millisecond, time.Millisecond)
	m.measure(3, 0, time.Millisecond, time.Millisecond)
	m.measure(3, 0, Tolerance/2, Tolerance/2) // a slow answer must not widen the interval

	m.wallError = 365 * 24 * time.Hour
	if r := m.Read(); m.timeError(r).Abs() > time.Millisecond || !r.IsConfirmed() {
		t.Errorf("after the step, the reading %+v is wrong by %v, want at most 1 ms", r, m.timeError(r))
	}
}

func TestPeerCountsForAWhileAfterItsLastAnswer(t *testing.T) {
	m := newMachine(1, 3)
	m.wallError = time.Minute
	m.measure(3, 0, 0, 0)

	for _, want := range []bool{true, false} {
		m.monotonic += maxAge
		m.measure(2, 0, 0, 0)
		if got := m.Read().IsConfirmed(); got != want {
			t.Errorf("after %v, IsConfirmed = %t, want %t", m.monotonic, got, want)
		}
	}
}

func TestAbsurdAnswersAreOutvoted(t *testing.T) {
	for _, value := range []time.Duration{math.MinInt64, math.MaxInt64} {
		m := newMachine(1, 3)
		m.measure(2, 0, 0, 0)
		m.Record(3, m.monotonic, value)
		m.Record(2, value, 0)

		if r := m.Read(); m.timeError(r) != 0 || !r.IsConfirmed() {
			t.Errorf("after an answer of %d, the reading is %+v, want the confirmed true time", value, r)
		}
	}
}
