package transport

import (
	"slices"
	"sync"
	"time"
)

// roundTripSamples is how many of the last round trips Contact.RoundTrip covers: 5 s with the default interval.
const roundTripSamples = 10

// MaxWait is the greatest Contact.Wait. It stands for a member that has not served a request yet.
const MaxWait = 1000 * time.Hour

// Contact is what pings and pongs have shown of a peer. One working connection in either direction is enough for it.
type Contact struct {
	// Recent says that a ping or a pong has arrived within the last three intervals.
	Recent bool
	// Stopped says that the contact has ended because the process did. Without Recent and Stopped nothing is known: the
	// peer may be down, or serve clients behind a partition.
	Stopped bool
	// Wait and QuorumRoundTrip are the values that the peer has last passed to Report, in whole milliseconds.
	Wait            time.Duration
	QuorumRoundTrip time.Duration
	// RoundTrip is the mean of the last round trips, which includes the time for repeating lost packets. While a ping
	// has been waiting for longer, it is the age of that ping. It is 0 before the first pong of a connection.
	RoundTrip time.Duration
	// AwaitsPong says that RoundTrip is not known yet.
	AwaitsPong bool
}

// Report sets how long requests wait at this member, and its round trip to the nearest quorum. Peers receive both with
// the next ping or pong.
func (t *Transport) Report(wait, quorumRoundTrip time.Duration) {
	millis := func(d time.Duration) uint64 { return uint64(min(d, MaxWait).Milliseconds()) }
	// Both fit into 32 bits. The wait is increased by one, so that the report of an idle member is not 0, for none.
	t.report.Store(millis(quorumRoundTrip)<<32 | (millis(wait) + 1))
}

// contactRecord collects the Contact of one peer.
type contactRecord struct {
	interval time.Duration // between two pings

	mu         sync.Mutex
	last       time.Time // when the last report arrived
	wait       time.Duration
	toQuorum   time.Duration
	stopped    bool
	roundTrips []time.Duration
	answered   time.Time // when the last ping was sent that has a pong
}

// recordReport records the report in a ping or a pong. The package documentation has its format.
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

// forgetRoundTrips is called for a new connection.
func (c *contactRecord) forgetRoundTrips() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.roundTrips = nil
}

// recordStop records that the peer's connection has ended and its port does not answer. After a silence that proves
// nothing: a partition ends connections too, and a router may refuse new ones.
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

		// If pongs stop, the mean stays as good as it was. The next ping was due one interval after the answered ping.
		unansweredFor := time.Since(c.answered) - c.interval
		contact.RoundTrip = max(mean, unansweredFor)
	}
	return contact
}
