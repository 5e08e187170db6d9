package transport

import (
	"slices"
	"sync"
	"time"
)

// roundTripSamples is the number of recent round trips that Contact.RoundTrip averages. They cover 5 s with the default
// ping interval.
const roundTripSamples = 10

// MaxWait is the largest value of Contact.Wait. A member reports it until it has served its first request.
const MaxWait = 1000 * time.Hour

// Contact describes a peer's liveness and latency, as observed through pings and pongs. One working connection in
// either direction is enough to keep it up to date.
type Contact struct {
	// Recent is true if a ping or a pong has arrived within the last three ping intervals.
	Recent bool
	// Stopped is true if contact was lost because the peer's process exited. If neither Recent nor Stopped is set, the
	// peer's state is unknown: it may be down, or it may be serving clients behind a network partition.
	Stopped bool
	// Wait and QuorumRoundTrip are the latest values that the peer passed to Transport.Report, in whole milliseconds.
	Wait            time.Duration
	QuorumRoundTrip time.Duration
	// RoundTrip is the mean of the recent round-trip times, including TCP retransmissions. If a ping has been
	// unanswered for longer than the mean, RoundTrip is the age of that ping. It is 0 until a connection's first pong.
	RoundTrip time.Duration
	// AwaitsPong is true if RoundTrip is not known yet.
	AwaitsPong bool
}

// Report sets this member's latency report: how long requests wait at this member, and its round-trip time to the
// nearest quorum. Peers receive both values with the next ping or pong.
func (t *Transport) Report(wait, quorumRoundTrip time.Duration) {
	millis := func(d time.Duration) uint64 { return uint64(min(d, MaxWait).Milliseconds()) }
	// Pack the round-trip time into the upper 32 bits, and the wait into the lower 32 bits. The wait is increased by
	// one because 0 means "no report", and an idle member must still send a report.
	t.report.Store(millis(quorumRoundTrip)<<32 | (millis(wait) + 1))
}

// contactRecord accumulates the observations from which one peer's Contact is computed.
type contactRecord struct {
	interval time.Duration // the ping interval

	mu         sync.Mutex
	last       time.Time // arrival time of the latest report
	wait       time.Duration
	toQuorum   time.Duration
	stopped    bool
	roundTrips []time.Duration
	answered   time.Time // send time of the latest ping that was answered
}

// recordReport records the latency report from a ping or a pong, as encoded by Transport.Report.
func (c *contactRecord) recordReport(field uint64) {
	if field == 0 {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = time.Now()
	c.wait = time.Duration(uint32(field)-1) * time.Millisecond
	c.toQuorum = time.Duration(field>>32) * time.Millisecond
	c.stopped = false
}

func (c *contactRecord) recordRoundTrip(took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.roundTrips) == roundTripSamples {
		c.roundTrips = slices.Delete(c.roundTrips, 0, 1)
	}
	c.roundTrips = append(c.roundTrips, took)
	c.answered = time.Now().Add(-took)
}

// forgetRoundTrips discards the round-trip samples. It is called when a new connection is established.
func (c *contactRecord) forgetRoundTrips() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.roundTrips = nil
}

// recordStop records that the peer's connection has ended and its port does not answer. The peer counts as stopped only
// if it was not already silent, because a network partition also ends connections eventually, and a router may refuse
// new ones.
func (c *contactRecord) recordStop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last.IsZero() || !c.isSilentLocked() {
		c.stopped = true
	}
}

func (c *contactRecord) isSilentLocked() bool {
	return time.Since(c.last) >= stalledIntervals*c.interval
}

func (c *contactRecord) get() Contact {
	c.mu.Lock()
	defer c.mu.Unlock()

	contact := Contact{
		Recent:          !c.stopped && !c.isSilentLocked(),
		Stopped:         c.stopped,
		Wait:            c.wait,
		QuorumRoundTrip: c.toQuorum,
		AwaitsPong:      len(c.roundTrips) == 0,
	}
	if len(c.roundTrips) > 0 {
		var sum time.Duration
		for _, took := range c.roundTrips {
			sum += took
		}
		mean := sum / time.Duration(len(c.roundTrips))

		// The mean does not rise when pongs stop arriving, so also consider the age of the first unanswered ping. That
		// ping was due one interval after the last answered ping.
		unansweredFor := time.Since(c.answered) - c.interval
		contact.RoundTrip = max(mean, unansweredFor)
	}
	return contact
}
