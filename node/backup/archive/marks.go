package archive

import (
	"context"
	"slices"
	"sync"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// A mark records which revision was current at the start of a second, so that a restore can convert a time to a
// revision. Every member records marks and keeps them in memory, because any member may become the leader and have to
// upload them. This file records the marks, and protects them against jumps of the wall clock.

// maxMarks is the number of marks that a member keeps, which covers six hours.
const maxMarks = 6 * 60 * 60

// maxEarlierAuthBytes limits the memory for old versions of the users and roles that only marks still refer to. Each
// change copies the user list, so adding 1,500 users at one per second would otherwise hold 90 MB for six hours.
const maxEarlierAuthBytes = 4 << 20

// mark is the in-memory form of a format.Mark.
type mark struct {
	// number is a sequence number within this process. Unlike time, it never decreases.
	number int
	time   int64
	// recorded is the same moment on the monotonic clock.
	recorded time.Time
	// repeated is set if this process has already marked this second or a later second.
	repeated bool
	// revision and auth are the store's revision and its users and roles. Consecutive marks share one auth.State until
	// the users or roles change.
	revision kv.Revision
	auth     *auth.State
}

// markLog holds the newest marks in the order in which they were recorded.
type markLog struct {
	mu    sync.Mutex
	marks []mark
	// next is the number of the next mark.
	next int
	// latest is the latest time of any mark.
	latest int64
	// earlierAuthBytes is the memory used by the marks' users and roles, excluding the newest version.
	earlierAuthBytes int
}

// add assigns the next number to m and appends it. It drops the oldest marks if there are too many, or if they use too
// much memory.
func (l *markLog) add(m mark) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if n := len(l.marks); n > 0 && l.marks[n-1].auth != m.auth {
		l.earlierAuthBytes += l.marks[n-1].auth.MemoryBytes()
	}

	m.number = l.next
	m.repeated = m.time <= l.latest
	l.next++
	l.latest = max(l.latest, m.time)
	l.marks = append(l.marks, m)

	for len(l.marks) > maxMarks || l.earlierAuthBytes > maxEarlierAuthBytes {
		l.dropOldest()
	}
}

// clear drops all marks.
func (l *markLog) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.marks = nil
	l.latest = 0
	l.earlierAuthBytes = 0
}

// dropOldest drops the oldest mark. The log must contain at least two marks.
func (l *markLog) dropOldest() {
	users := l.marks[0].auth
	l.marks = l.marks[1:]
	if users == l.marks[0].auth {
		return
	}

	// The backing array still refers to the dropped users. Copy it instead of clearing the element, because the
	// uploader may be reading it.
	l.marks = slices.Clone(l.marks)
	l.earlierAuthBytes -= users.MemoryBytes()
}

// from returns the marks starting at the given number. The returned elements are never modified.
func (l *markLog) from(number int) []mark {
	l.mu.Lock()
	defer l.mu.Unlock()

	count := min(l.next-number, len(l.marks))
	return l.marks[len(l.marks)-count:]
}

// clockSettleTime is how long a forward jump of the wall clock must persist before it is accepted.
const clockSettleTime = time.Minute

// clockWatch detects jumps of the wall clock by comparing it with the monotonic clock.
//
// A forward jump is only accepted after clockSettleTime, because a clock that is briefly ahead would mark future
// seconds with a state that is too old. A backward jump is accepted immediately: the clock may have been wrong from the
// start, and a restore can only detect that from the marks after the jump.
type clockWatch struct {
	clock func() time.Time
	// accepted is the last accepted reading, and beforeStep is the last reading before a backward jump.
	accepted, beforeStep reading
}

// reading is one moment, as seen by the wall clock and by the monotonic clock.
type reading struct{ wall, monotonic time.Time }

// stepSince returns how far the wall clock has jumped since the earlier reading. A forward jump is positive.
func (r reading) stepSince(earlier reading) time.Duration {
	return r.wall.Sub(earlier.wall) - r.monotonic.Sub(earlier.monotonic)
}

// steady reads the clocks, and reports whether the wall clock can be trusted. If so, the reading becomes the reference
// for the next call. A rejected reading does not, so a forward jump is rejected until the reference is older than
// clockSettleTime.
func (w *clockWatch) steady() bool {
	// Round(0) strips Go's monotonic reading, so that differences of wall use the wall clock.
	now := reading{wall: w.clock().Round(0), monotonic: time.Now()}
	step := now.stepSince(w.accepted)
	isRecent := func(r reading) bool { return now.monotonic.Sub(r.monotonic) < clockSettleTime }
	// A forward jump that undoes a recent backward jump needs no waiting.
	hasReturned := isRecent(w.beforeStep) && now.stepSince(w.beforeStep).Abs() <= format.MarkTolerance

	switch {
	case step < -format.MarkTolerance:
		w.beforeStep = w.accepted
	case step > format.MarkTolerance && isRecent(w.accepted) && !hasReturned:
		return false
	}

	w.accepted = now
	return true
}

// recordMarks records a mark at the start of every second until ctx is done.
func (a *Archiver) recordMarks(ctx context.Context) {
	clock := clockWatch{clock: a.member.Clock}
	for {
		now := a.member.Clock()
		second := now.Truncate(time.Second).Add(time.Second)
		if wait.Sleep(ctx, second.Sub(now)) != nil {
			return
		}
		// A doubted time must not become the reference of clock either, or its correction would count as a jump.
		isDoubted := a.member.DoubtsClock != nil && a.member.DoubtsClock()
		if !isDoubted && clock.steady() && a.member.Store.OpenToClients() && !a.member.Store.IsStandby() {
			a.recordMark(ctx, second)
		}
	}
}

// recordMark records the state at the given second, which has just started. It records nothing if the linearizable read
// fails or takes too long.
func (a *Archiver) recordMark(ctx context.Context, second time.Time) {
	ctx, cancel := context.WithTimeout(ctx, format.MarkTolerance)
	defer cancel()

	began := time.Now()
	if err := a.member.Barrier(ctx); err != nil {
		return
	}

	m := mark{time: second.Unix(), recorded: began, revision: a.member.Store.Revision(), auth: a.member.Store.Auth()}
	// Discard the mark if the state was read too late to count for that second, or if the clock has jumped back.
	delay := a.member.Clock().Sub(second)
	if delay < 0 || delay > format.MarkTolerance {
		return
	}
	a.marks.add(m)
}
