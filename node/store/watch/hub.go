package watch

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/wait"
)

var (
	// ErrClosed means that the hub or the stream was closed.
	ErrClosed = errors.New("watch stream is closed")
	// ErrDuplicate means that the stream already has a watcher with this ID.
	ErrDuplicate = errors.New("watch ID is already in use on this stream")
	// ErrEmptyRange means that the requested range cannot contain any key.
	ErrEmptyRange = errors.New("watcher range is empty")
	// ErrTooLarge means that the next revision does not fit in one message, and the watcher does not accept fragments.
	ErrTooLarge = errors.New("the events of the next revision are too large for one message, " +
		"which may take a third of the member's memory: watch with fragment enabled, or raise the memory limit")
	// ErrUnread means that the client stopped reading, and the hub ended its stream to free memory for other streams.
	ErrUnread = errors.New(
		"the watch stream was not read while other clients needed its memory: " +
			"watch again after the last received revision")
)

// History is a snapshot of the store. Several goroutines may read it at the same time.
type History interface {
	Revision() kv.Revision
	Compacted() kv.Revision
	// Uncompact lowers Compacted to the given revision, as far as garbage collection has not yet purged the history. It
	// must be called before any read.
	Uncompact(to kv.Revision)
	// BareEvents calls f for each event from the revision from on, in order, until f returns false or the snapshot has
	// no more events. Large values may be omitted, which is what "bare" means. An event is valid only during the call.
	// BareEvents returns kv.ErrCompacted if from < Compacted().
	BareEvents(from kv.Revision, f func(kv.Event) bool) error
	// WithValue returns a version from BareEvents with its value filled in. The version may come from another snapshot,
	// but its revision must not be compacted. The caller owns the value.
	WithValue(bare kv.KeyValue) (kv.KeyValue, error)
	// RevisionEvents calls f for each event of the revision at, in order, and stops at the first error from f, which it
	// returns. The revision must not be compacted. Reading starts at or before the event with the zero-based index
	// first. An event is valid only during the call. f may block, and may call VersionAt.
	RevisionEvents(at kv.Revision, first uint32, f func(kv.Event) error) error
	// VersionAt returns the version that key had at the given revision. It returns false if the key did not exist or
	// the revision is compacted. The caller owns the result.
	VersionAt(key []byte, at kv.Revision) (kv.KeyValue, bool, error)
	// NewVersionFinder returns a faster VersionAt for a series of keys.
	NewVersionFinder() (mvcc.VersionFinder, error)
	Close() error
}

// SharedMemory is a memory budget that queued events share with the rest of the server. Its methods must not block.
type SharedMemory interface {
	// ChargeEvents adds bytes, which may be negative, to the memory that queued events use.
	ChargeEvents(bytes int64)
	RoomForEvents() bool
}

// Options configure a hub and connect it to the store.
type Options struct {
	// History opens a snapshot of the store's newest state. It must include everything that has been published with
	// Hub.Publish.
	History func() History
	// Revision and Compacted are the store's current and compact revisions at the start.
	Revision, Compacted kv.Revision
	// LowOnSpace, if not nil, reports whether the disk is nearly full. The hub then keeps no compacted history.
	LowOnSpace func() bool
	// RingBytes bounds the encoded recent events that are kept in memory while there are watchers; default 64 MiB.
	// Older events are read from History.
	RingBytes int
	// StreamBytes bounds the events queued on one stream, and separately the previous versions cached for them. A
	// watcher whose events do not fit waits until the queue is half empty. The default is a sixth of QueueBytes, but
	// between 4 and 16 MiB. While more than half of QueueBytes is in use, a queue grows only to 4 MiB.
	StreamBytes int
	// QueueBytes bounds the events that are queued or being sent on all streams together; an event in several queues
	// counts once. The default is 256 MiB. The package documentation lists what may exceed it.
	QueueBytes int64
	// MessageBytes bounds the keys and values of one revision for a watcher that does not accept fragments. The default
	// is QueueBytes.
	MessageBytes int64
	// Memory, if not nil, is charged for the queued events. While it has no room, the queues count as full.
	Memory SharedMemory
	// ProgressInterval is the idle time after which a watcher with Request.Progress receives a progress notification.
	// The default is 10 minutes. Rand, if not nil, adds up to 10% of jitter to each interval. Only the pump uses Rand.
	ProgressInterval time.Duration
	Rand             *rand.Rand
}

// The bounds for the default of Options.StreamBytes.
const (
	shortStreamBytes = 4 << 20
	longStreamBytes  = 16 << 20
)

func (o *Options) setDefaults() {
	if o.RingBytes == 0 {
		o.RingBytes = 64 << 20
	}
	if o.QueueBytes == 0 {
		o.QueueBytes = 256 << 20
	}
	if o.StreamBytes == 0 {
		// On a busy member, an event takes about 100 ms from the pump to the client. A watcher that is behind receives
		// at most one full queue in that time. To let it catch up, the queue must hold much more than is written in 100
		// ms.
		o.StreamBytes = int(min(max(o.QueueBytes/6, shortStreamBytes), longStreamBytes))
	}
	if o.MessageBytes == 0 {
		o.MessageBytes = o.QueueBytes
	}
	if o.ProgressInterval == 0 {
		o.ProgressInterval = 10 * time.Minute
	}
}

// Hub serves all watchers of one member. The applier publishes each applied batch to the hub, which keeps recent
// batches in a ring buffer. A single goroutine, the pump, distributes their events to the queues of the client streams.
type Hub struct {
	opts Options
	// mu guards the state that the hub shares with the applier. No I/O or other slow operation runs under it, and no
	// other lock is acquired while it is held.
	mu struct {
		sync.Mutex
		ring      ring
		revision  kv.Revision
		compacted kv.Revision
		kept      []*keptView   // snapshots of compacted history, oldest first
		commands  []func(*pump) // run by the pump, in this order
		streams   set[*Stream]
		tick      time.Time // the latest time passed to TickProgress; zero once the pump has processed it
		closed    bool
	}
	notify      chan struct{}  // wakes the pump
	done        chan struct{}  // closed to stop the pump
	running     sync.WaitGroup // the pump and the read-ahead workers
	lookupSlots chan struct{}  // semaphore that limits the number of concurrent lookups

	// Counters, which are read without the lock.
	watchers atomic.Int64
	behind   atomic.Int64 // watchers that have not caught up with the newest events
	queued   atomic.Int64 // bytes of all queued events
	inStore  atomic.Int64 // queued items whose events or values must still be read from the store
	ticks    atomic.Int64 // calls of Tick
	events   atomic.Uint64

	readingAhead atomic.Int64 // streams with workers that read missing values ahead of the sender

	limits limits
	pump   pump
}

// New starts a hub. It must be closed.
func New(o Options) *Hub {
	h := NewStepped(o)
	h.limits.lookupGoroutines = maxConcurrentLookups
	h.running.Go(h.pump.run)
	return h
}

// NewStepped is New without goroutines, for simulations. The hub delivers events only during calls of Step.
func NewStepped(o Options) *Hub {
	o.setDefaults()
	h := &Hub{
		opts:        o,
		limits:      defaultLimits(),
		notify:      make(chan struct{}, 1),
		done:        make(chan struct{}),
		lookupSlots: make(chan struct{}, maxConcurrentLookups),
	}

	h.mu.ring.max = o.RingBytes
	h.mu.revision, h.mu.compacted = o.Revision, o.Compacted
	h.pump.hub, h.pump.synced = h, &watcherGroup{revision: o.Revision}
	return h
}

// Step runs one iteration of the pump of a hub from NewStepped. It reports whether the pump has made progress.
func (h *Hub) Step() bool { return h.pump.iterate() }

// HasWatchers reports whether the hub has any watchers. Without them, Publish has no use for the events of a batch.
func (h *Hub) HasWatchers() bool { return h.watchers.Load() > 0 }

// Publish passes the changes of an applied batch to the watchers. The applier must call it for each batch in order:
// after the batch is visible in the store, but before its proposers receive their results and before garbage collection
// runs. Publish never waits for a watcher.
func (h *Hub) Publish(c kv.Changes) {
	// If c contains a compaction, keep a snapshot open, so that watchers that are slightly behind can still read the
	// compacted events.
	if h.HasWatchers() {
		h.keepHistory(c)
	}

	h.mu.Lock()
	h.mu.compacted = c.Compacted
	// c.Blocks holds the batch's events. It is empty after a very large deletion, after the store has switched to a
	// snapshot (c.Switched), and if the first watcher has begun during the batch.
	lacksEvents := len(c.Blocks) == 0 && c.Revision > h.mu.revision
	switch {
	case !h.HasWatchers():
		h.mu.ring.clear() // later watchers that need these events read them from history
	case c.Switched || c.Revision < h.mu.revision || lacksEvents:
		// The ring must have no gap. If it holds 5 to 7, and a snapshot or a large deletion brings 8 without its
		// events, watchers would go from 7 to 9. With an empty ring they read 8 from history.
		h.mu.ring.clear()
	case c.Revision > h.mu.revision:
		h.mu.ring.add(newSpan(h.mu.revision, c.Revision, c.Blocks))
	}

	h.mu.revision = c.Revision
	// The permissions may have changed, so cancel the watchers that have lost access.
	if (c.AuthChanged || c.Switched) && h.HasWatchers() {
		h.mu.commands = append(h.mu.commands, (*pump).cancelDenied)
	}

	h.mu.Unlock()
	if h.HasWatchers() {
		wait.Wake(h.notify)
	}
}

// Tick advances the clock for progress intervals and timeouts. The owner calls it about once a second.
func (h *Hub) Tick(now time.Time) {
	h.ticks.Add(1)
	h.TickProgress(now)
}

// TickProgress advances the clock for progress intervals only. If the interval is short, the owner calls it between
// calls to Tick.
func (h *Hub) TickProgress(now time.Time) {
	h.mu.Lock()
	h.mu.tick = now
	h.mu.Unlock()
	if h.HasWatchers() {
		wait.Wake(h.notify)
	}
}

// Close ends all streams with ErrClosed and stops the pump. It waits for the pump's last iteration, so no History is
// open afterwards.
func (h *Hub) Close() {
	h.mu.Lock()
	closed := h.mu.closed
	h.mu.closed = true
	streams := h.mu.streams.take()
	h.mu.Unlock()
	for _, s := range streams {
		s.Close()
	}

	if !closed {
		close(h.done)
	}

	h.running.Wait()
	h.closeKept(0)
}

// Stats are the hub's counters. Each value is exact, but the values are not taken at the same instant.
type Stats struct {
	Streams   int
	Watchers  int
	Behind    int    // watchers that have not caught up with the newest events
	Events    uint64 // events taken from streams since the start
	RingBytes int
	// QueuedBytes is the size of all queued events; an event in several queues counts once.
	QueuedBytes int64
}

// Stats returns the current counters. It may be called by several goroutines.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return Stats{
		Streams:     len(h.mu.streams.items),
		Watchers:    int(h.watchers.Load()),
		Behind:      int(h.behind.Load()),
		Events:      h.events.Load(),
		RingBytes:   h.mu.ring.bytes,
		QueuedBytes: h.queued.Load(),
	}
}

func (h *Hub) revision() kv.Revision {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.revision
}

// streams returns the open streams.
func (h *Hub) streams() []*Stream {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.mu.streams.items)
}

// admit sets the first revision of the new watcher w and passes w to the pump. It returns the current revision, or
// false if the hub is closed.
func (h *Hub) admit(w *watcher) (revision kv.Revision, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.mu.closed {
		return 0, false
	}

	// The start revision is determined here, under the same lock as Publish, and not when the pump starts the watcher.
	// If the client is told "created at 7", it must receive revision 8, even if 8 is published before the pump runs.
	w.next = w.Start
	if w.Start == 0 {
		w.next = h.mu.revision + 1
	}

	w.compactedAtStart = h.mu.compacted
	h.watchers.Add(1)
	h.mu.commands = append(h.mu.commands, func(p *pump) { p.startWatcher(w) })
	wait.Wake(h.notify)
	return h.mu.revision, true
}

// removeStream removes a stream that has ended, and its watchers.
func (h *Hub) removeStream(s *Stream) {
	h.mu.Lock()
	h.mu.streams.remove(s)
	h.mu.Unlock()
	h.enqueue(func(p *pump) {
		for _, w := range s.takeWatchers() {
			p.remove(w)
		}
		p.progressRequests.remove(s)
	})
}

// enqueue schedules command to run on the pump's goroutine. Commands run in the order in which they were queued.
func (h *Hub) enqueue(command func(*pump)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.commands = append(h.mu.commands, command)
	wait.Wake(h.notify)
}
