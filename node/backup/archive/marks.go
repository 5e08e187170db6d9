package archive

import (
	"context"
	"slices"
	"sync"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// maxMarks is how many marks a member keeps: enough for six hours.
const maxMarks = 6 * 60 * 60

// maxEarlierAuthBytes bounds the memory of the earlier users and roles that only marks refer to. Each change copies the
// list of users, so adding 1,500 users at one per second would otherwise hold 90 MB for six hours.
const maxEarlierAuthBytes = 4 << 20

// mark is a format.Mark in memory.
type mark struct {
	// number counts the marks of this process. Unlike their times, numbers never go back.
	number int
	time   int64
	// recorded is the same moment by the monotonic clock.
	recorded time.Time
	// repeated says that this process has marked the second, or a later second, before.
	repeated bool
	revision kv.Revision
	auth     *auth.State
}

// markLog holds the newest marks in the order in which they were recorded.
type markLog struct {
	mu    sync.Mutex
	marks []mark
	next  int
	// latest is the latest time of any mark.
	latest int64
	// earlierAuthBytes is the memory of the marks' users and roles, except those of the newest mark.
	earlierAuthBytes int
}

// add numbers and appends a mark. It drops the oldest marks if there are too many, or if they hold too much memory.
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

// dropOldest drops the oldest of at least two marks.
func (l *markLog) dropOldest() {
	users := l.marks[0].auth
	l.marks = l.marks[1:]
	if users == l.marks[0].auth {
		return
	}

	// The array still refers to the dropped users. It cannot be cleared, because the uploader may be reading it.
	l.marks = slices.Clone(l.marks)
	l.earlierAuthBytes -= users.MemoryBytes()
}

// from returns the marks from a number on. They are never modified.
func (l *markLog) from(number int) []mark {
	l.mu.Lock()
	defer l.mu.Unlock()

	count := min(l.next-number, len(l.marks))
	return l.marks[len(l.marks)-count:]
}

// doubtTime is how long the time of day must keep a step ahead before it is believed.
const doubtTime = time.Minute

// clockWatch compares the time of day with the monotonic clock. A clock that is ahead for a moment would otherwise mark
// seconds with a state that is too old. A step back is believed at once: the clock may have been wrong from the start,
// and only the marks after the step show a restore that.
type clockWatch struct {
	clock func() time.Time
	// believed is the last reading that was believed, and beforeStep the last one before a step back.
	believed, beforeStep reading
}

// reading is one moment by both clocks.
type reading struct{ day, monotonic time.Time }

// stepSince returns how far the time of day has jumped since another reading.
func (r reading) stepSince(earlier reading) time.Duration {
	return r.day.Sub(earlier.day) - r.monotonic.Sub(earlier.monotonic)
}

// steady reports whether the time of day can be believed.
func (w *clockWatch) steady() bool {
	now := reading{day: w.clock().Round(0), monotonic: time.Now()}
	step := now.stepSince(w.believed)
	isRecent := func(r reading) bool { return now.monotonic.Sub(r.monotonic) < doubtTime }
	hasReturned := isRecent(w.beforeStep) && now.stepSince(w.beforeStep).Abs() <= format.MarkTolerance

	switch {
	case step < -format.MarkTolerance:
		w.beforeStep = w.believed
	case step > format.MarkTolerance && isRecent(w.believed) && !hasReturned:
		return false
	}

	w.believed = now
	return true
}

// recordMarks records a mark at the beginning of every second, until ctx ends.
func (a *Archiver) recordMarks(ctx context.Context) {
	clock := clockWatch{clock: a.member.Clock}
	for {
		now := a.member.Clock()
		second := now.Truncate(time.Second).Add(time.Second)
		if wait.Sleep(ctx, second.Sub(now)) != nil {
			return
		}
		if clock.steady() && a.member.Store.OpenToClients() {
			a.recordMark(ctx, second)
		}
	}
}

// recordMark records the state at a second that has just begun, unless reading it takes too long.
func (a *Archiver) recordMark(ctx context.Context, second time.Time) {
	ctx, cancel := context.WithTimeout(ctx, format.MarkTolerance)
	defer cancel()

	began := time.Now()
	if err := a.member.Barrier(ctx); err != nil {
		return
	}

	m := mark{time: second.Unix(), recorded: began, revision: a.member.Store.Revision(), auth: a.member.Store.Auth()}
	delay := a.member.Clock().Sub(second)
	if delay < 0 || delay > format.MarkTolerance {
		return
	}
	a.marks.add(m)
}
