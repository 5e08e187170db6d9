package transport

import (
	"slices"
	"sync"
	"time"
)

// roundTripSamples is how many of the last round trips Contact.RoundTrip covers: 2 s with the default interval.
const roundTripSamples = 4

// MaxWait is the greatest Contact.Wait. It stands for a member that has not served a request yet.
const MaxWait = 1000 * time.Hour

// Contact is what pings and pongs have shown of a peer. One working connection in either direction is enough for it.
type Contact struct {
	// Recent says that a ping or a pong has arrived within the last three intervals.
	Recent bool
	// Stopped says that the contact has ended because the process did. Without Recent and Stopped nothing is known: the
	// peer may be down, or serve clients behind a partition.
	Stopped bool
	// Wait is the value that the peer has last passed to ReportWait.
	Wait time.Duration
	// RoundTrip is the shortest of the last round trips, so one slow pong does not raise it. While a ping has been
	// waiting for longer than that, it is the age of that ping. It is 0 before the first pong of a connection.
	RoundTrip time.Duration
}

// ReportWait sets how long requests wait at this member. Peers receive it with the next ping or pong.
func (t *Transport) ReportWait(wait time.Duration) { t.wait.Store(uint64(wait) + 1) }

// contactRecord collects the Contact of one peer.
type contactRecord struct {
	interval time.Duration // between two pings

	mu         sync.Mutex
	last       time.Time
	wait       time.Duration
	stopped    bool
	roundTrips []time.Duration
	answered   time.Time // when the last ping was sent that has a pong
}

// recordWait records the field wait of a ping or a pong: 0 for none, or else the nanoseconds plus one.
func (c *contactRecord) recordWait(field uint64) {
	if field == 0 {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = time.Now()
	c.wait = time.Duration(min(field-1, uint64(MaxWait)))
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
	if c.last.IsZero() || time.Since(c.last) < stalledIntervals*c.interval {
		c.stopped = true
	}
}

func (c *contactRecord) get() Contact {
	c.mu.Lock()
	defer c.mu.Unlock()

	contact := Contact{
		Recent:  !c.stopped && time.Since(c.last) < stalledIntervals*c.interval,
		Stopped: c.stopped,
		Wait:    c.wait,
	}
	if len(c.roundTrips) > 0 {
		contact.RoundTrip = max(slices.Min(c.roundTrips), time.Since(c.answered)-c.interval)
	}
	return contact
}
