package lease

import (
	"math"
	"time"
)

// never is later than any other time.
const never = time.Duration(math.MaxInt64)

// clock tracks the caller's time, and detects pauses of the process. Clients cannot renew leases during a pause, so
// leases are extended to make up for the latest pause.
type clock struct {
	now     time.Duration // newest reading
	resumed time.Duration // end of the pause
	paused  time.Duration // length of the pause
}

// read advances the clock to now, unless it is already later, and returns the clock's time. A gap of more than
// Options.Pause since the previous reading is recorded as a pause.
func (le *Lessor) read(now time.Duration) time.Duration {
	c := &le.clock
	if gap := now - c.now; gap > le.opt.Pause {
		c.resumed = now
		c.paused = gap
	}

	c.now = max(c.now, now)
	return c.now
}

// SetFrozen tells the lessor whether the store is frozen by a CORRUPT alarm. The setting lasts until the end of the
// leadership term. No lease expires during a freeze, and afterwards each lease is extended by the time that it lost.
func (le *Lessor) SetFrozen(frozen bool, now time.Duration) {
	if le.term == 0 || frozen == le.frozen {
		return
	}

	t := le.read(now)
	le.frozen = frozen
	if frozen {
		le.frozenAt = t
		return
	}

	// The leases' queue entries are now too early, as after a renewal. Work corrects them lazily.
	for _, l := range le.leases {
		ifRenewed := addSaturating(t, seconds(l.TTL))
		l.expiry = max(l.expiry, min(addSaturating(l.expiry, t-le.frozenAt), ifRenewed))
	}
}

// deadline returns the time at which l expires, including its extension for the latest pause.
func (le *Lessor) deadline(l *lease) time.Duration {
	if l.is(extended) {
		return l.expiry
	}

	// The extension is capped at a full TTL from the end of the pause, so it adds nothing to a lease that was renewed
	// after the pause.
	ifRenewed := addSaturating(le.clock.resumed, seconds(l.TTL))
	return max(l.expiry, min(addSaturating(l.expiry, le.clock.paused+le.opt.Pause), ifRenewed))
}

// addSaturating returns t+d, or never if that overflows: TTLs of up to 9e9 seconds are valid, which is only seven years
// less than the longest Duration.
func addSaturating(t, d time.Duration) time.Duration {
	if d > never-max(t, 0) {
		return never
	}
	return t + d
}

// seconds returns n seconds as a Duration, at most never.
func seconds(n int64) time.Duration {
	if n > int64(never/time.Second) {
		return never
	}
	return time.Duration(n) * time.Second
}
