package archive

import (
	"context"
	"sync"
	"time"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// maxMarks is how many marks a member keeps: those of six hours.
const maxMarks = 6 * 60 * 60

// mark is a backup.Mark in memory.
type mark struct {
	// number counts the marks of this process. Unlike their times, numbers never go back.
	number int
	time   int64
	// recorded is the same moment by the monotonic clock.
	recorded time.Time
	revision kv.Revision
	auth     *auth.State
}

// markLog holds the newest marks in the order in which they were recorded.
type markLog struct {
	mu    sync.Mutex
	marks []mark
	next  int
}

// add numbers and appends a mark, and drops the oldest one if there are too many.
func (l *markLog) add(m mark) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.marks) >= maxMarks {
		l.marks = l.marks[1:]
	}
	m.number = l.next
	l.next++
	l.marks = append(l.marks, m)
}

// from returns the marks from a number on. They are never modified.
func (l *markLog) from(number int) []mark {
	l.mu.Lock()
	defer l.mu.Unlock()

	count := min(l.next-number, len(l.marks))
	return l.marks[len(l.marks)-count:]
}

// doubtTime is how long the time of day must keep a step before it is believed.
const doubtTime = time.Minute

// clockWatch compares the time of day with the monotonic clock. A clock that is wrong for a moment would otherwise mark
// seconds with the state of other ones.
type clockWatch struct {
	clock func() time.Time
	// believed is the last time of day that was believed, and believedAt the same moment by the monotonic clock.
	believed, believedAt time.Time
}

// steady reports whether the time of day has made no step, has undone it, or has kept it for doubtTime.
func (w *clockWatch) steady() bool {
	now := w.clock().Round(0) // without a reading of the monotonic clock
	elapsed := time.Since(w.believedAt)
	step := now.Sub(w.believed) - elapsed
	if step.Abs() > backup.MarkTolerance && elapsed < doubtTime {
		return false
	}

	w.believed = now
	w.believedAt = time.Now()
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
	ctx, cancel := context.WithTimeout(ctx, backup.MarkTolerance)
	defer cancel()

	began := time.Now()
	if err := a.member.Barrier(ctx); err != nil {
		return
	}

	m := mark{time: second.Unix(), recorded: began, revision: a.member.Store.Revision(), auth: a.member.Store.Auth()}
	delay := a.member.Clock().Sub(second)
	if delay < 0 || delay > backup.MarkTolerance {
		return
	}
	a.marks.add(m)
}
