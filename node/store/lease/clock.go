package lease

import (
	"math"
	"time"
)

// never is later than any other time.
const never = time.Duration(math.MaxInt64)

// clock tracks the time that callers pass to the Lessor, and detects pauses of the process. The Lessor is normally
// called at least twice per Options.Pause, so a longer gap than Options.Pause means that the process was suspended.
// Clients cannot renew leases during a pause, so leases are extended to make up for the latest pause.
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

	// Extend each lease by the length of the freeze, but not beyond a full TTL from now. The expiry queue still has the
	// earlier times, as it does after a renewal. Work corrects each queue entry when it becomes due.
	for _, l := range le.leases {
		ifRenewed := addSaturating(t, seconds(l.TTL))
		l.expiry = max(l.expiry, min(addSaturating(l.expiry, t-le.frozenAt), ifRenewed))
	}
}

// deadline returns the time at which l expires, including its extension for the latest pause.
//
// The extension is the length of the pause, plus one Options.Pause in which to read the waiting keep-alives. For
// example, Options.Pause is 1 s, a lease expires at second 10, and the process is paused from second 3 to 60. The
// deadline is then 10 + 57 + 1 = 68.
func (le *Lessor) deadline(l *lease) time.Duration {
	// A lease is extended only once per renewal. Otherwise repeated pauses could keep it alive forever.
	if l.is(extended) {
		return l.expiry
	}

	// The extension is capped at a full TTL from the end of the pause, so it adds nothing to a lease that was renewed
	// after the pause.
	ifRenewed := addSaturating(le.clock.resumed, seconds(l.TTL))
	return max(l.expiry, min(addSaturating(l.expiry, le.clock.paused+le.opt.Pause), ifRenewed))
}

// addSaturating returns t+d, or never if that overflows. It can overflow because the longest valid TTL, 9e9 seconds, is
// only seven years less than the longest Duration.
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
