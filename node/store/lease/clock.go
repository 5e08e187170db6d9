package lease

import (
	"math"
	"time"
)

// never is later than any other time.
const never = time.Duration(math.MaxInt64)

// clock converts the caller's time to lease time, which excludes pauses: a gap of more than pause between two
// readings does not count, and neither does the time until graceEnd.
type clock struct {
	pause    time.Duration
	now      time.Duration // newest reading, in the caller's time
	graceEnd time.Duration // end of the grace period, in the caller's time
	excluded time.Duration // part of now that does not count
}

// newClock returns a clock that starts at now, with a grace period of one pause.
func newClock(now, pause time.Duration) clock {
	return clock{pause: pause, now: now, graceEnd: addSaturating(now, pause)}
}

// read sets the caller's time and returns lease time. A reading older than the newest one is ignored.
func (c *clock) read(now time.Duration) time.Duration {
	gap := now - c.now
	switch {
	case gap <= 0:
		return c.leaseTime()
	case gap > c.pause:
		c.excluded += gap
		c.graceEnd = addSaturating(now, c.pause)
	case c.now < c.graceEnd:
		c.excluded += min(now, c.graceEnd) - c.now
	}

	c.now = now
	return c.leaseTime()
}

func (c *clock) leaseTime() time.Duration { return c.now - c.excluded }

// inGracePeriod reports whether lease time is stopped by a grace period.
func (c *clock) inGracePeriod() bool { return c.now < c.graceEnd }

// callerTime returns the caller's time at which lease time reaches t if there is no further pause.
func (c *clock) callerTime(t time.Duration) time.Duration {
	return addSaturating(max(c.now, c.graceEnd), max(t-c.leaseTime(), 0))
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
