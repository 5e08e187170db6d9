// Package clustertime derives one time line from the members' wall clocks, so that a minority of wrong clocks does not
// change the times of writes, or the marks of the archive. Reads, writes and leases never depend on it.
//
// A member asks each peer for its time twice a second. The peer has read its clock at some moment during the round
// trip, so each answer is an interval. The member's own clock is a point. If fewer than a majority of the voters'
// clocks are wrong, every majority contains a right clock. The true time is therefore within these bounds:
//
//	earliest   the latest time that a majority has certainly reached
//	latest     the earliest time that a majority has certainly not passed
//
// The member uses its own clock if that is within the bounds, and otherwise the nearer bound. With three voters:
//
//	own clock   peers                bounds               result
//	12:00:00    12:00:00, 12:01:00   12:00:00             its own time
//	12:01:00    12:00:00, 12:00:00   12:00:00             its peers' time
//	12:01:00    12:00:00, unknown    12:00:00, 12:01:00   its own time, but unconfirmed
//
// The peers' clocks are extrapolated with the monotonic clock. A step of the member's own wall clock is therefore
// corrected at once, and a peer that is down still counts for a while.
package clustertime

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/raft"
)

const (
	// Tolerance is the largest error of a confirmed time, and the largest offset of a clock that counts as right.
	Tolerance = time.Second
	// maxAge is how long a measurement counts. Two clocks drift apart by less than 0.1 s in that time.
	maxAge = 10 * time.Minute
	// maxWall is the latest time that a peer can report, in the year 2116. Sums of such times cannot overflow.
	maxWall = 1 << 62
)

// Source reads a machine's clocks. wall is the time since the Unix epoch. monotonic may have any origin.
type Source func() (wall, monotonic time.Duration)

// System returns a Source that consists of the given wall clock and Go's monotonic clock.
func System(wall func() time.Time) Source {
	start := time.Now()
	return func() (time.Duration, time.Duration) { return time.Duration(wall().UnixNano()), time.Since(start) }
}

// measurement is an interval that contains a peer's wall time minus our monotonic time. That difference is constant
// until the peer's clock is set.
type measurement struct {
	low, high time.Duration
	taken     time.Duration // on our monotonic clock
}

// votes holds the measurements of the other voters, ordered so that Read needs no sorting.
type votes struct {
	lows     []time.Duration // descending
	highs    []time.Duration // ascending
	majority int
	isVoter  bool // the member's own clock counts too
}

// Clock is one member's view of the cluster's time. Its methods are safe for concurrent use.
type Clock struct {
	self   raft.MemberID
	source Source
	votes  atomic.Pointer[votes]

	mu struct {
		sync.Mutex
		voters       []raft.MemberID
		measurements map[raft.MemberID]measurement
	}
}

// New returns the clock of the member self. It confirms no time until SetMembership is called.
func New(self raft.MemberID, source Source) *Clock {
	c := &Clock{self: self, source: source}
	c.mu.measurements = map[raft.MemberID]measurement{}
	c.SetMembership(raft.Membership{})
	return c
}

// Local reads this machine's own clocks.
func (c *Clock) Local() (wall, monotonic time.Duration) { return c.source() }

// SetMembership sets the voters, whose clocks determine the time.
func (c *Clock) SetMembership(m raft.Membership) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.mu.voters, _ = m.Voters()
	c.updateLocked()
}

// Record records the wall time with which a peer has just answered a request. asked is the monotonic time of that
// request.
func (c *Clock) Record(peer raft.MemberID, asked, wall time.Duration) {
	_, now := c.source()
	if asked > now || asked < now-Tolerance { // an answer that is so late cannot confirm a time
		return
	}
	wall = min(max(wall, 0), maxWall)
	m := measurement{low: wall - now, high: wall - asked, taken: now}

	c.mu.Lock()
	defer c.mu.Unlock()

	// Narrow the interval for as long as the measurements agree, so that one slow answer does not move the time.
	if old, exists := c.mu.measurements[peer]; exists && old.low <= m.high && m.low <= old.high {
		m.low = max(m.low, old.low)
		m.high = min(m.high, old.high)
	}
	c.mu.measurements[peer] = m
	c.updateLocked()
}

// updateLocked drops old measurements, and publishes the voters' measurements for Read. The other peers' measurements
// are kept, so that they count as soon as this member learns that those peers vote.
func (c *Clock) updateLocked() {
	_, now := c.source()
	maps.DeleteFunc(c.mu.measurements, func(_ raft.MemberID, m measurement) bool { return now-m.taken > maxAge })

	voters := c.mu.voters
	v := &votes{majority: len(voters)/2 + 1, isVoter: slices.Contains(voters, c.self)}
	for _, id := range voters {
		if m, exists := c.mu.measurements[id]; exists {
			v.lows = append(v.lows, m.low)
			v.highs = append(v.highs, m.high)
		}
	}

	slices.Sort(v.lows)
	slices.Reverse(v.lows)
	slices.Sort(v.highs)
	c.votes.Store(v)
}

// bounds returns the package doc's bounds, given the member's own clock. All values are relative to the monotonic
// clock. isKnown is false if fewer than a majority of the clocks are known.
func (v *votes) bounds(own time.Duration) (earliest, latest time.Duration, isKnown bool) {
	last := v.majority - 1 // the position of the clock that completes a majority
	if !v.isVoter {
		if last >= len(v.lows) {
			return 0, 0, false
		}
		return v.lows[last], v.highs[last], true
	}
	if last > len(v.lows) {
		return 0, 0, false
	}

	// With own inserted into each list, the position holds own, unless one of its two neighbours displaces it.
	earliest, latest = own, own
	if last > 0 {
		earliest = min(earliest, v.lows[last-1])
		latest = max(latest, v.highs[last-1])
	}
	if last < len(v.lows) {
		earliest = max(earliest, v.lows[last])
		latest = min(latest, v.highs[last])
	}
	return earliest, latest, true
}

// Reading is the cluster's time, and what is known about its accuracy.
type Reading struct {
	// Time is the best estimate. It has no monotonic reading.
	Time time.Time
	// IsMeasured is set if a majority of the voters' clocks are known. Otherwise Time is the member's own time, and the
	// other fields are zero.
	IsMeasured bool
	// Offset is how far the member's own clock is ahead of Time.
	Offset time.Duration
	// Uncertainty is how far Time may be from the true time. It is large if no majority of the clocks agrees.
	Uncertainty time.Duration
}

// IsConfirmed reports whether r.Time is within Tolerance of the true time, unless a majority of the clocks is wrong.
func (r Reading) IsConfirmed() bool { return r.IsMeasured && r.Uncertainty <= Tolerance }

// Read returns the current time. It takes no lock, because every write calls it.
func (c *Clock) Read() Reading {
	wall, monotonic := c.source()
	own := wall - monotonic
	earliest, latest, isKnown := c.votes.Load().bounds(own)
	if !isKnown {
		return Reading{Time: time.Unix(0, int64(wall))}
	}

	corrected := min(max(own, earliest), latest)
	return Reading{
		Time:        time.Unix(0, int64(corrected+monotonic)),
		IsMeasured:  true,
		Offset:      own - corrected,
		Uncertainty: max(corrected-earliest, latest-corrected),
	}
}

// Now returns the best estimate of the current time, whether or not it is confirmed.
func (c *Clock) Now() time.Time { return c.Read().Time }

// Unix returns the current time in seconds, and whether it is confirmed.
func (c *Clock) Unix() (seconds int64, isConfirmed bool) {
	r := c.Read()
	return r.Time.Unix(), r.IsConfirmed()
}
