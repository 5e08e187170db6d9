package lsm

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// During writes, a flush or compaction that is not urgent is throttled: after at least minWork it pauses for a
// multiple of the time worked (flushPauseFactor, compactionPauseFactor), but at most maxPause. This leaves the
// processors to requests, however few there are. Flushes hold memory and therefore pause less. Optional compactions,
// which make reads cheaper after many deletions, start at most once per optionalEvery. Once there were no writes for
// idleAfter, nothing is throttled.
const (
	minWork               = 500 * time.Microsecond
	flushPauseFactor      = 4
	compactionPauseFactor = 10
	maxPause              = 30 * time.Millisecond
	idleAfter             = 100 * time.Millisecond
	optionalEvery         = 10 * time.Second
)

// urgentSublevels is the number of overlapping tables in level 0 (sublevels) from which compactions are not throttled.
const urgentSublevels = 8

// Clock is the clock that throttles flushes and compactions. The zero value disables throttling.
type Clock struct {
	Now   func() time.Time
	After func(time.Duration) <-chan time.Time // like time.After
}

// throttler schedules the compactions of one database, one at a time, and throttles them and the flushes.
type throttler struct {
	clock Clock

	wake    chan struct{} // a compaction may be waiting or have ended
	closing chan struct{} // closed when the database is closed; ends all pauses
	stopped chan struct{} // closed when run has returned and makes no more calls to the database

	db pebble.DBForCompaction // set by Register, before any other use

	written     atomic.Uint64 // number of batches started
	flushUrgent atomic.Bool   // the current flush contains more than one memtable, and is urgent
	running     atomic.Bool   // a compaction is running
}

func newThrottler(c Clock) *throttler {
	return &throttler{
		clock:   c,
		wake:    make(chan struct{}, 1),
		closing: make(chan struct{}),
		stopped: make(chan struct{}),
	}
}

// install installs the throttler in a database's options, if there is a clock.
func (t *throttler) install(o *pebble.Options) {
	if t.clock.Now == nil {
		return
	}
	o.FS = throttledFS{o.FS, t}
	o.EventListener.FlushBegin = func(i pebble.FlushInfo) { t.flushUrgent.Store(i.Input > 1) }
	o.Experimental.CompactionScheduler = t
	// A second compaction is never started. Pebble allows two when compactions are behind, which tells the throttler
	// that the running one is urgent.
	o.CompactionConcurrencyRange = func() (lower, upper int) { return 1, 2 }
	o.Experimental.L0CompactionConcurrency = urgentSublevels
	o.Experimental.CompactionGarbageFractionForMaxConcurrency = func() float64 { return 0 } // deletions are not urgent
}

// Register implements pebble.CompactionScheduler.
func (t *throttler) Register(_ int, db pebble.DBForCompaction) {
	t.db = db
	go t.run()
}

// Unregister implements pebble.CompactionScheduler. Afterwards the throttler makes no more calls to the database, and
// running work finishes without pauses.
func (t *throttler) Unregister() {
	close(t.closing)
	<-t.stopped
}

// TrySchedule implements pebble.CompactionScheduler. It always declines: Pebble remembers the compaction, and run
// starts it.
func (t *throttler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	t.signal()
	return false, nil
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler. It does nothing, because only one compaction
// runs at a time.
func (t *throttler) UpdateGetAllowedWithoutPermission() {}

func (t *throttler) signal() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// run starts one compaction after another until the database is closed.
func (t *throttler) run() {
	defer close(t.stopped)

	activity := t.begin(0)
	var optional time.Time // start of the last optional compaction
	for {
		var later <-chan time.Time
		if wait := t.next(&activity, &optional); wait > 0 {
			later = t.clock.After(wait)
		}
		select {
		case <-t.closing:
			return
		case <-t.wake:
		case <-later:
		}
	}
}

// next starts the waiting compaction if it is its turn. wait is the time until the next check of a postponed
// compaction, or 0 if there is none.
func (t *throttler) next(activity *work, optional *time.Time) (wait time.Duration) {
	if t.running.Load() {
		return 0
	}

	waiting, which := t.db.GetWaitingCompaction()
	if !waiting {
		return 0
	}

	now := t.clock.Now()
	idle := activity.idle(now)
	if which.Optional && !idle && now.Sub(*optional) < optionalEvery {
		return idleAfter
	}
	if which.Optional {
		*optional = now
	}

	t.running.Store(true)
	if !t.db.Schedule(&compactionGrant{throttler: t}) {
		t.running.Store(false)
	}
	return 0
}

// work is one flush or compaction.
type work struct {
	throttler   *throttler
	pauseFactor int       // length of a pause, as a multiple of the time worked
	since       time.Time // start of the work since the last pause
	written     uint64    // throttler.written at the last check
	last        time.Time // time of the last change of written
}

func (t *throttler) begin(pauseFactor int) work {
	now := t.clock.Now()
	return work{
		throttler:   t,
		pauseFactor: pauseFactor,
		since:       now,
		last:        now,
		written:     t.written.Load(),
	}
}

// pauseIfDue is called frequently during the work, and pauses when a pause is due.
func (w *work) pauseIfDue(urgent bool) {
	now := w.throttler.clock.Now()
	worked := now.Sub(w.since)
	if worked < minWork {
		return
	}

	w.since = now
	if w.idle(now) || urgent {
		return
	}

	select {
	case <-w.throttler.clock.After(min(time.Duration(w.pauseFactor)*worked, maxPause)):
	case <-w.throttler.closing:
	}

	w.since = w.throttler.clock.Now()
}

// idle reports whether there were no writes for idleAfter.
func (w *work) idle(now time.Time) bool {
	if n := w.throttler.written.Load(); n != w.written {
		w.written, w.last = n, now
	}
	return now.Sub(w.last) >= idleAfter
}

// compactionGrant is the grant of one compaction.
type compactionGrant struct {
	throttler *throttler
	work      work
}

// Started implements pebble.CompactionGrantHandle.
func (g *compactionGrant) Started() { g.work = g.throttler.begin(compactionPauseFactor) }

// MeasureCPU implements pebble.CompactionGrantHandle. The compaction's primary goroutine calls it frequently and pauses
// here; the other goroutines then have to wait for it.
func (g *compactionGrant) MeasureCPU(kind pebble.CompactionGoroutineKind) {
	if kind == pebble.CompactionGoroutinePrimary {
		g.work.pauseIfDue(g.throttler.db.GetAllowedWithoutPermission() > 1)
	}
}

// CumulativeStats implements pebble.CompactionGrantHandle.
func (g *compactionGrant) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Done implements pebble.CompactionGrantHandle.
func (g *compactionGrant) Done() {
	g.throttler.running.Store(false)
	g.throttler.signal()
}

// throttledFS throttles flushes between the blocks of their tables.
type throttledFS struct {
	vfs.FS
	throttler *throttler
}

// flushing is Pebble's category for files that a flush writes.
const flushing vfs.DiskWriteCategory = "pebble-memtable-flush"

func (f throttledFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if err != nil || category != flushing {
		return file, err
	}
	return &throttledFile{File: file, work: f.throttler.begin(flushPauseFactor)}, nil
}

type throttledFile struct {
	vfs.File
	work work
}

func (f *throttledFile) Write(b []byte) (int, error) {
	f.work.pauseIfDue(f.work.throttler.flushUrgent.Load())
	return f.File.Write(b)
}
