package lease

import (
	"cmp"
	"container/heap"
	"errors"
	"slices"
	"time"

	"raftsman.dev/node/store/kv"
)

// This file holds the state of the Lessor, which decides on the leader when leases expire. The Lessor proposes nothing
// itself: its method Work returns expiries and checkpoints for the caller to propose. They are "in flight" until
// ApplyChanges or Failed reports the outcome. All times are readings of the caller's monotonic clock.
//
// A checkpoint saves a lease's remaining TTL in the log, so that a new leader does not start the lease over. A renewal
// makes that value too small, so it must first be cleared by a "reset", which is a checkpoint of 0. For example, for a
// lease of 60 s:
//
//	event                         RemainingTTL   flags                    TTL on a new leader
//	a checkpoint is proposed      0              checkpointing            60 s
//	the checkpoint is applied     20             -                        20 s
//	the client renews and waits   20             renewed, queued          20 s
//	the reset is proposed         20             renewed, checkpointing   20 s
//	the reset is applied          0              -                        60 s, so the renewal is confirmed

// Errors that Renew returns in addition to outcome.ErrNotLeader and kv.ErrLeaseNotFound. After either of them, the
// caller should retry following each ApplyChanges, Failed and change of leadership.
var (
	// ErrExpiring means that the lease has expired and its revocation is in flight.
	ErrExpiring = errors.New("lease: expired, revocation in progress")
	// ErrPending means that the lease was renewed, but the renewal must not be confirmed until the lease's checkpoint
	// has been reset in the log. The next call to Work returns that reset.
	ErrPending = errors.New("lease: renewal waits for a checkpoint")
)

// Options configures a Lessor. The options affect only timing, never the stored data.
type Options struct {
	// Pause is the gap between two calls beyond which the process counts as paused. It is also the delay before Work
	// returns rejected work again. Use the election timeout, because TTLs are at least 1.5 times as long.
	Pause time.Duration
	// CheckpointInterval is how often the remaining TTL of a lease is saved in the log (a checkpoint), as long as it
	// exceeds CheckpointInterval.
	CheckpointInterval time.Duration
	// Batch is the maximum number of expiries, and separately of checkpoints, that one call to Work returns.
	Batch int
	// InFlight is the maximum number of expiries, and separately of checkpoints, whose outcome is unknown. At this
	// limit, Work returns no more of them. It must be at least Batch.
	InFlight int
	// BatchInterval is the time between two batches of expiries. If many leases expire at once, they are revoked at a
	// steady rate of at most one Batch per BatchInterval, which leaves log capacity for other commands. After an idle
	// period, a burst of up to 8 extra batches is allowed. 0 means no limit. It must not exceed Pause.
	BatchInterval time.Duration
	// Granularity is the unit to which expiry times are rounded up. Leases that expire within the same unit are revoked
	// in ID order, which is cheaper because the store's rows have that order. 0 means no rounding. It must not exceed
	// Pause.
	Granularity time.Duration
}

// Lessor holds all leases of a member's store and, while the member is the leader, tracks when they expire. It is not
// safe for concurrent use.
type Lessor struct {
	opt    Options
	leases map[int64]*lease
	peak   int // see kv.ShrinkLeases

	// State of the current leadership term. All fields are zero while the member is not the leader.
	term                uint64 // 0 if this member does not lead
	clock               clock
	queue               queue    // heap by wake time, of all leases except the expiring ones
	resets              []*lease // leases whose checkpoint must be reset to 0 for a renewal
	dueCheckpoints      []*lease // leases whose remaining TTL must be saved
	expiriesInFlight    int
	checkpointsInFlight int
	nextBatch           time.Duration // earliest time of the next batch of expiries
	checkpointRetry     time.Duration // earliest time of the next checkpoints, after a rejected reset
	frozen              bool          // see SetFrozen
	frozenAt            time.Duration // beginning of the freeze
}

// lease is a lease with its timers. While the member is not the leader, only the fields from kv.Lease are valid. It has
// only those that the lessor needs, and takes 48 bytes; see kv.LeaseBytes.
type lease struct {
	ID, TTL, RemainingTTL int64

	expiry         time.Duration
	nextCheckpoint time.Duration // time of the next checkpoint; never if none is needed
	queueIndex     int32         // position in Lessor.queue, or notQueued
	state          state
	NonRenewable   bool
}

func newLease(stored kv.Lease) *lease {
	l := &lease{ID: stored.ID, queueIndex: notQueued}
	l.update(stored)
	return l
}

// update copies the lease's state in the store.
func (l *lease) update(stored kv.Lease) {
	l.TTL = stored.TTL
	l.RemainingTTL = stored.RemainingTTL
	l.NonRenewable = stored.NonRenewable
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

// begin restarts the lease's timer at t, with left as the remaining time. interval is Options.CheckpointInterval.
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

// wake returns the time at which l must next be examined, for its expiry or a checkpoint. The time in l's queue entry
// may be earlier, for example after a renewal, but is never later.
func (le *Lessor) wake(l *lease) time.Duration { return le.roundUp(min(l.expiry, l.nextCheckpoint)) }

// roundUp rounds a time up to a multiple of Granularity.
func (le *Lessor) roundUp(t time.Duration) time.Duration {
	if le.opt.Granularity <= 0 || t > never-le.opt.Granularity {
		return t
	}
	return (t + le.opt.Granularity - 1) / le.opt.Granularity * le.opt.Granularity
}

// storedTTL returns the TTL in seconds with which a new leader would start: the checkpoint, or else the full TTL.
func (l *lease) storedTTL() int64 { return cmp.Or(l.RemainingTTL, l.TTL) }

// New returns a lessor with no leases, for a member that is not the leader.
func New(opt Options) *Lessor {
	return &Lessor{opt: opt, leases: map[int64]*lease{}}
}

// Reset replaces all leases, and ends the leadership term. Call it after the store was opened or has installed a
// snapshot.
func (le *Lessor) Reset(leases []kv.Lease) {
	le.EndTerm()
	le.leases = map[int64]*lease{}
	for _, l := range leases {
		le.leases[l.ID] = newLease(l)
	}
	le.peak = len(leases)
}

// ApplyChanges updates the lessor with the lease changes that the store has applied. Every member must call it for all
// changes in order, whether or not it is the leader. On the leader, the TTL of a newly granted lease starts at now.
func (le *Lessor) ApplyChanges(changes []kv.LeaseChange, now time.Duration) {
	t := le.read(now) // advances the lessor's clock, which never goes backwards
	for i := range changes {
		c := &changes[i]
		l := le.leases[c.ID]
		switch {
		case l == nil && c.Revoked: // the lessor does not have the lease, so there is nothing to remove
		case l == nil:
			le.granted(c.Lease, t)
		case c.Revoked:
			le.revoked(l)
		default:
			// A change to an existing lease is a checkpoint or a reset.
			l.update(c.Lease)
			le.checkpointDone(l)
		}
	}

	before := le.peak
	le.leases, le.peak = kv.ShrinkLeases(le.leases, before)
	if le.peak < before {
		le.queue = slices.Clone(le.queue) // without the capacity for the revoked leases
	}
}

func (le *Lessor) granted(state kv.Lease, t time.Duration) {
	l := newLease(state)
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

// checkpointDone marks the lease's checkpoint as no longer in flight. If a renewal is waiting, it continues that
// renewal.
func (le *Lessor) checkpointDone(l *lease) {
	if l.is(checkpointing) {
		le.checkpointsInFlight--
		l.state &^= checkpointing
	}
	if l.is(renewed) {
		le.queueReset(l)
	}
}

// queueReset takes the next step for a renewal that waits. It either ends the wait, or schedules the reset.
func (le *Lessor) queueReset(l *lease) {
	switch {
	case l.is(checkpointing):
		// Wait for the checkpoint or reset in flight. checkpointDone then calls queueReset again.
	case l.RemainingTTL <= 0:
		l.state &^= renewed // no checkpoint is stored, so the renewal can be confirmed
	case !l.is(queued) && !l.is(expiring):
		l.state |= queued
		le.resets = append(le.resets, l)
	}
}

// BeginTerm starts a leadership term, and starts the timer of every lease with the remaining TTL from the store. term
// must not be 0. The store must have applied the term's no-op entry, and ApplyChanges must have received all earlier
// changes. The cost is linear in the number of leases.
func (le *Lessor) BeginTerm(term uint64, now time.Duration) {
	le.EndTerm()
	le.term = term
	// Treat the first Options.Pause of the term like a pause of the process, because clients must find the new leader
	// before they can renew.
	le.clock = clock{now: now, resumed: addSaturating(now, le.opt.Pause)}
	le.queue = make(queue, 0, len(le.leases))
	for _, l := range le.leases { // the heap's order does not depend on the map's order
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
	*le = Lessor{opt: le.opt, leases: le.leases, peak: le.peak}
}
