package lease

import (
	"math"
	"time"
)

// never is later than any other time.
const never = time.Duration(math.MaxInt64)

// clock holds the caller's time, and the latest pause of the process.
type clock struct {
	now     time.Duration // newest reading
	resumed time.Duration // end of the pause
	paused  time.Duration // length of the pause
}

// read returns the newest of all readings. A gap of more than Options.Pause between two readings is a pause.
func (le *Lessor) read(now time.Duration) time.Duration {
	c := &le.clock
	if gap := now - c.now; gap > le.opt.Pause {
		c.resumed = now
		c.paused = gap
	}

	c.now = max(c.now, now)
	return c.now
}

// SetFrozen says whether the store is frozen, until the leadership term ends. No lease expires during a freeze, and
// afterwards each lease gets back the time that the freeze has taken from it.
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

	// The positions in the queue become too early, as after a renewal. Work corrects them.
	for _, l := range le.leases {
		ifRenewed := addSaturating(t, seconds(l.TTL))
		l.expiry = max(l.expiry, min(addSaturating(l.expiry, t-le.frozenAt), ifRenewed))
	}
}

// deadline returns the time at which a lease expires, with its extension for the latest pause.
func (le *Lessor) deadline(l *lease) time.Duration {
	if l.is(extended) {
		return l.expiry
	}

	// A pause gives no more than a renewal at its end, and so nothing to a lease that was renewed after it.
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
