package lease

import (
	"cmp"
	"container/heap"
	"errors"
	"time"

	"raftsman.dev/node/store/kv"
)

// Errors of Renew, besides outcome.ErrNotLeader and kv.ErrLeaseNotFound.
var (
	// ErrExpiring means that the lease has expired and its revocation is in flight. Retry after each ApplyChanges,
	// Failed and change of leadership: the result will differ.
	ErrExpiring = errors.New("lease: expired, revocation in progress")
	// ErrPending means that the lease is renewed, but that the renewal must not be confirmed before a checkpoint is
	// reset. The next Work hands out that reset. Retry after each ApplyChanges, Failed and change of leadership.
	ErrPending = errors.New("lease: renewal waits for a checkpoint")
)

// Options tune speed and delays. They never influence data.
type Options struct {
	// Pause is the gap between two calls beyond which the process counts as paused. It is also the time before
	// rejected work is handed out again. Use the election timeout: TTLs are at least 1.5 times as long.
	Pause time.Duration
	// CheckpointInterval is the interval at which the remaining TTL of a lease is saved, if it is longer than
	// CheckpointInterval.
	CheckpointInterval time.Duration
	// Batch is the maximum number of expiries, and of checkpoints, that one Work returns.
	Batch int
	// InFlight is the maximum number of expiries, and of checkpoints, whose result is unknown. Once it is reached, Work
	// returns no more of them. At least Batch.
	InFlight int
	// BatchInterval is the time between two batches of expiries, in the caller's time. If many leases expire at once,
	// they are revoked at an even rate of at most one Batch per BatchInterval, which leaves capacity of the log to
	// other commands. Up to 8 batches may follow immediately to make up for earlier intervals without one. 0 is no
	// limit; at most Pause.
	BatchInterval time.Duration
	// Granularity is the unit to which expiry times are rounded up: leases that expire within one Granularity are
	// handed out in order of their IDs. That is the order of the store's rows, in which revoking
	// them is cheaper. 0 is no rounding; at most Pause.
	Granularity time.Duration
}

// Lessor is the lessor of one member: it holds all leases of the store and counts them while the member leads. It must
// be used by one goroutine at a time.
type Lessor struct {
	opt    Options
	leases map[int64]*lease

	// State of the current leadership term; zero without one.
	term                uint64 // 0 if this member does not lead
	clock               clock
	queue               queue         // all leases except the expiring ones
	resets              []*lease      // leases that need a checkpoint of 0
	dueCheckpoints      []*lease      // leases whose remaining TTL must be saved
	expiriesInFlight    int           // expiries in flight
	checkpointsInFlight int           // checkpoints in flight
	nextBatch           time.Duration // earliest time of the next batch of expiries
	checkpointRetry     time.Duration // earliest time of the next checkpoints, after a rejected reset
	frozen              bool          // see SetFrozen
	frozenAt            time.Duration // beginning of the freeze
}

// lease is one lease. Only the first field is valid while the member does not lead.
type lease struct {
	kv.Lease
	expiry         time.Duration
	nextCheckpoint time.Duration // time of the next checkpoint; never if none is needed
	queueIndex     int32         // index in the queue, where its time is not later than wake
	state          state
}

// state is a set of flags of a lease within a leadership term.
type state uint8

const (
	expiring      state = 1 << iota // its expiry is in flight
	checkpointing                   // a checkpoint is in flight
	queued                          // in resets or dueCheckpoints
	renewed                         // a renewal waits for the reset of the checkpoint
	removed                         // revoked, but possibly still in resets or dueCheckpoints
	extended                        // has run out since its last renewal, and was given more time
)

func (l *lease) is(s state) bool { return l.state&s != 0 }

// begin restarts the lease at t with the given time left.
func (l *lease) begin(t, left, interval time.Duration) {
	l.expiry = addSaturating(t, left)
	l.scheduleCheckpoint(t, interval)
}

// scheduleCheckpoint schedules the next checkpoint after a restart or checkpoint at t.
func (l *lease) scheduleCheckpoint(t, interval time.Duration) {
	l.nextCheckpoint = never
	if l.expiry-t > interval {
		l.nextCheckpoint = addSaturating(t, interval)
	}
}

// wake returns the time at which the lease must be examined.
func (le *Lessor) wake(l *lease) time.Duration { return le.roundUp(min(l.expiry, l.nextCheckpoint)) }

// roundUp rounds a time up to a multiple of Granularity.
func (le *Lessor) roundUp(t time.Duration) time.Duration {
	if le.opt.Granularity <= 0 || t > never-le.opt.Granularity {
		return t
	}
	return (t + le.opt.Granularity - 1) / le.opt.Granularity * le.opt.Granularity
}

// storedTTL returns the TTL with which a new leader would start.
func (l *lease) storedTTL() int64 { return cmp.Or(l.RemainingTTL, l.TTL) }

// New returns a lessor without leases whose member does not lead.
func New(opt Options) *Lessor {
	return &Lessor{opt: opt, leases: map[int64]*lease{}}
}

// Reset replaces all leases by the store's leases, after the store was opened or has switched to a snapshot. It ends
// the leadership term.
func (le *Lessor) Reset(leases []kv.Lease) {
	le.EndTerm()
	le.leases = map[int64]*lease{}
	for _, l := range leases {
		le.leases[l.ID] = &lease{Lease: l, queueIndex: notQueued}
	}
}

// ApplyChanges applies the lease changes of the store. Every member must call it, in order, whether it leads or not.
// now is only used while leading: a lease that is granted then starts at now.
func (le *Lessor) ApplyChanges(changes []kv.LeaseChange, now time.Duration) {
	t := le.read(now)
	for i := range changes {
		c := &changes[i]
		l := le.leases[c.ID]
		switch {
		case l == nil && c.Revoked:
		case l == nil:
			le.granted(c.Lease, t)
		case c.Revoked:
			le.revoked(l)
		default:
			l.Lease = c.Lease
			le.checkpointDone(l)
		}
	}
}

func (le *Lessor) granted(state kv.Lease, t time.Duration) {
	l := &lease{Lease: state, queueIndex: notQueued}
	le.leases[l.ID] = l
	if le.term != 0 {
		l.begin(t, seconds(l.storedTTL()), le.opt.CheckpointInterval)
		le.queue.push(l, le.wake(l))
	}
}

func (le *Lessor) revoked(l *lease) {
	delete(le.leases, l.ID)
	if l.is(expiring) {
		le.expiriesInFlight--
	}
	if l.is(checkpointing) {
		le.checkpointsInFlight--
	}
	l.state = removed
	if l.queueIndex != notQueued {
		heap.Remove(&le.queue, int(l.queueIndex))
	}
}

// checkpointDone marks the lease's checkpoint as no longer in flight.
func (le *Lessor) checkpointDone(l *lease) {
	if l.is(checkpointing) {
		le.checkpointsInFlight--
		l.state &^= checkpointing
	}
	if l.is(renewed) {
		le.queueReset(l)
	}
}

// queueReset queues the reset of a checkpoint that blocks a renewal, if there is still one.
func (le *Lessor) queueReset(l *lease) {
	switch {
	case l.RemainingTTL <= 0 && !l.is(checkpointing):
		l.state &^= renewed
	case !l.is(checkpointing | queued | expiring):
		l.state |= queued
		le.resets = append(le.resets, l)
	}
}

// BeginTerm starts the leadership term: from now on all leases are counted, each with the remaining TTL from the store.
// term must not be 0. The store must have applied the no-op of the term, and ApplyChanges must have received all
// changes before it. It takes time proportional to the number of leases.
func (le *Lessor) BeginTerm(term uint64, now time.Duration) {
	le.EndTerm()
	le.term = term
	le.clock = clock{now: now, resumed: addSaturating(now, le.opt.Pause)} // clients must first find this leader
	le.queue = make(queue, 0, len(le.leases))
	for _, l := range le.leases { // in any order: the queue's order does not depend on it
		l.begin(now, seconds(l.storedTTL()), le.opt.CheckpointInterval)
		l.state, l.queueIndex = 0, int32(len(le.queue))
		le.queue = append(le.queue, queueEntry{le.wake(l), l})
	}
	heap.Init(&le.queue)
}

// EndTerm ends the leadership term and forgets all work in flight. It may be called at any time, also repeatedly.
func (le *Lessor) EndTerm() {
	if le.term == 0 {
		return
	}
	for _, l := range le.leases {
		l.queueIndex, l.state = notQueued, 0
	}
	*le = Lessor{opt: le.opt, leases: le.leases}
}
