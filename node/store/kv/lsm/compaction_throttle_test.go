package lsm

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// manualClock is a manual clock that records all pauses.
type manualClock struct {
	at     time.Time
	pauses []time.Duration
}

func (h *manualClock) throttler() *throttler {
	return newThrottler(Clock{
		Now: func() time.Time { return h.at },
		After: func(d time.Duration) <-chan time.Time {
			h.pauses = append(h.pauses, d)
			h.at = h.at.Add(d)
			return expiredTimer()
		},
	})
}

// expiredTimer returns a channel that is ready, as After does for a time that has passed.
func expiredTimer() <-chan time.Time {
	c := make(chan time.Time)
	close(c)
	return c
}

// TestPauses: work pauses in proportion to its duration during writes, but not if it is urgent or there are no writes.
func TestPauses(t *testing.T) {
	h := &manualClock{at: time.Unix(1000, 0)}
	p := h.throttler()
	const restTimes = 3
	w := p.begin(restTimes)

	for _, c := range []struct {
		what   string
		worked time.Duration
		writes bool
		urgent bool
		want   time.Duration // 0: no rest
	}{
		{"a moment", minWork / 2, true, false, 0},
		{"with what the moment left", minWork / 2, true, false, restTimes * minWork},
		{"as long as it worked", 2 * time.Millisecond, true, false, restTimes * 2 * time.Millisecond},
		{"not for ever", time.Second, true, false, maxPause},
		{"where it is urgent", time.Millisecond, true, true, 0},
		{"a moment after the last write", time.Millisecond, false, false, restTimes * time.Millisecond},
		{"long after the last write", idleAfter, false, false, 0},
		{"as long as it is calm", time.Millisecond, false, false, 0},
		{"once there is a write again", time.Millisecond, true, false, restTimes * time.Millisecond},
	} {
		h.pauses = nil
		h.at = h.at.Add(c.worked)
		if c.writes {
			p.written.Add(1)
		}

		w.pauseIfDue(c.urgent)
		var got time.Duration
		for _, d := range h.pauses {
			got += d
		}

		if got != c.want {
			t.Errorf("%s: rests for %v, want %v", c.what, got, c.want)
		}
	}
}

// TestCloseEndsPause: a pause does not delay the close of the database.
func TestCloseEndsPause(t *testing.T) {
	now := time.Unix(1000, 0)
	p := newThrottler(Clock{
		Now:   func() time.Time { return now },
		After: func(time.Duration) <-chan time.Time { return nil },
	})
	w := p.begin(1)
	now = now.Add(minWork)
	close(p.closing)
	w.pauseIfDue(false)
}

// fakeDB is a database with waiting compactions.
type fakeDB struct {
	optional []bool // the waiting compactions, and whether each is optional
	started  chan pebble.CompactionGrantHandle
}

func (*fakeDB) GetAllowedWithoutPermission() int { return 1 }

func (w *fakeDB) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	if len(w.optional) == 0 {
		return false, pebble.WaitingCompaction{}
	}
	return true, pebble.WaitingCompaction{Optional: w.optional[0]}
}

func (w *fakeDB) Schedule(h pebble.CompactionGrantHandle) bool {
	w.optional = w.optional[1:]
	w.started <- h
	return true
}

// TestOneCompactionAtATime: the next compaction starts when the previous one is done, and none starts after the
// database is closed.
func TestOneCompactionAtATime(t *testing.T) {
	db := &fakeDB{optional: make([]bool, 3), started: make(chan pebble.CompactionGrantHandle, 3)}
	p := newThrottler(Clock{Now: time.Now, After: time.After})
	p.Register(1, db)
	for range 3 { // repeated calls have no further effect
		if now, _ := p.TrySchedule(); now {
			t.Fatal("a compaction has begun on the caller's goroutine")
		}
	}

	first := <-db.started
	p.TrySchedule()
	select {
	case <-db.started:
		t.Fatal("a second compaction has begun beside the first")
	default:
	}

	first.Done()
	second := <-db.started
	p.Unregister()
	second.Done()
	p.TrySchedule()
	if len(db.started) > 0 {
		t.Fatal("a compaction has begun after the end")
	}
}

// TestOptionalCompactionsWait: optional compactions are rare during writes and start immediately when there are none.
func TestOptionalCompactionsWait(t *testing.T) {
	h := &manualClock{at: time.Unix(1000, 0)}
	p := h.throttler()
	db := &fakeDB{started: make(chan pebble.CompactionGrantHandle, 1)}
	p.db = db
	activity := p.begin(0)
	var last time.Time

	begins := func(optional bool) bool {
		db.optional = []bool{optional}
		wait := p.next(&activity, &last)
		select {
		case c := <-db.started:
			c.Done()
			return true
		default:
			if wait == 0 {
				t.Error("the postponed compaction is not checked again")
			}
			return false
		}
	}

	for i, c := range []struct {
		after            time.Duration
		writes, optional bool
		want             bool
	}{
		{0, true, true, true}, {time.Millisecond, true, true, false}, {time.Millisecond, true, false, true},
		{optionalEvery - 3*time.Millisecond, true, true, false}, {time.Millisecond, true, true, true},
		{idleAfter - 1, false, true, false}, {1, false, true, true}, {1, false, true, true}, {1, true, true, false},
	} {
		h.at = h.at.Add(c.after)
		if c.writes {
			p.written.Add(1)
		}
		if got := begins(c.optional); got != c.want {
			t.Errorf("step %d, optional %v: begins %v, want %v", i, c.optional, got, c.want)
		}
	}
}

// TestPebbleIsThrottled: flushes and compactions of a real database pause, and every table contains rows of one kind.
func TestPebbleIsThrottled(t *testing.T) {
	var p *throttler
	var ticks, rests atomic.Int64

	p = newThrottler(Clock{
		Now: func() time.Time { return time.Unix(1000, ticks.Add(int64(minWork))) },
		After: func(time.Duration) <-chan time.Time {
			rests.Add(1)
			p.written.Add(1) // simulates constant writes
			return expiredTimer()
		},
	})

	options := New("", Options{FS: vfs.NewMem(), MemTableBytes: 1 << 20, Logger: discardLogger{}}).options(
		func(err error) { t.Error(err) })
	p.install(options)
	var hurry atomic.Bool // makes flushes urgent, so that they do not pause
	paced := options.EventListener.FlushBegin

	options.EventListener.FlushBegin = func(i pebble.FlushInfo) {
		paced(i)
		if hurry.Load() {
			p.flushUrgent.Store(true)
		}
	}

	d, err := pebble.Open("db", options)
	if err != nil {
		t.Fatal(err)
	}

	flush := func() {
		for _, kind := range "akhz\xff" {
			for i := range 200 { // fits into one memtable
				err := d.Set(fmt.Appendf([]byte{byte(kind)}, "%06d", i), make([]byte, 100), pebble.NoSync)
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		p.written.Add(1)
		if err := d.Flush(); err != nil {
			t.Fatal(err)
		}
	}

	flush()
	if rests.Load() == 0 {
		t.Error("a flush did not rest")
	}

	hurry.Store(true)
	rests.Store(0)
	flush()
	flush()
	if err := d.Compact(t.Context(), []byte("a"), []byte("z"), false); err != nil {
		t.Fatal(err)
	}
	if rests.Load() == 0 {
		t.Error("a compaction did not rest")
	}

	levels, err := d.SSTables()
	if err != nil {
		t.Fatal(err)
	}

	tables := 0
	for _, level := range levels {
		for _, table := range level {
			tables++
			if lo, hi := table.Smallest.UserKey[0], table.Largest.UserKey[0]; lo != hi {
				t.Errorf("a table reaches from %q to %q", lo, hi)
			}
		}
	}

	if tables < 5 {
		t.Errorf("there are %d tables", tables)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

type discardLogger struct{}

func (discardLogger) Infof(string, ...any)  {}
func (discardLogger) Errorf(string, ...any) {}

func (discardLogger) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf(format, args...))
}
