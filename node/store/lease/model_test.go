package lease

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/kv"
)

// This file tests the Lessor against a simple model. The test makes the same random calls on both, and plays the log
// too: it later applies or rejects the work that Lessor.Work has returned.
//
// The model predicts renewals, remaining TTLs and expiries exactly. It does not predict checkpoints (log entries that
// save a lease's remaining TTL for the next leader), because their order depends on the Lessor's queue. Instead, the
// test checks that each checkpoint is justified, and that no renewal is left waiting for the reset of its checkpoint.

// There are more leases than may be in flight, and more of those than fit in one batch, so the test reaches both
// limits.
const (
	modelLeaseIDs = 12
	modelInFlight = 7
	modelBatch    = 5
)

// model is a reference implementation of Lessor. It has no queue, and simply scans all leases.
type model struct {
	opt    Options
	leases map[int64]*modelLease
	term   uint64 // 0 on a follower
	now    time.Duration

	pauseFrom, pauseTo time.Duration // the latest pause of the process, during which no lease could be renewed
	checkpointRetry    time.Duration // Work returns no checkpoint before this time
	nextBatch          time.Duration // Work returns no expiry before this time
}

type modelLease struct {
	kv.Lease
	timerStart    time.Duration // time of the last grant, renewal, extension or start of a term
	expiry        time.Duration // without the extension for a pause
	extended      bool          // has had its one extension since the last renewal
	expiring      bool          // its revocation is in flight
	checkpointing bool          // a checkpoint is in flight
	needsReset    bool          // a renewal waits for a checkpoint of 0, which resets the saved TTL
	checkpointDue bool          // a checkpoint was due, so Work may return it even after a renewal
}

// advanceClock moves the leader's clock to now. A step of more than Options.Pause becomes the latest pause.
func (m *model) advanceClock(now time.Duration) {
	if m.term == 0 || now <= m.now {
		return
	}
	if now-m.now > m.opt.Pause {
		m.pauseFrom, m.pauseTo = m.now, now
	}
	m.now = now
}

// restartTimer restarts l's timer with the given number of seconds.
func (m *model) restartTimer(l *modelLease, secs int64) {
	l.expiry, l.timerStart = m.now+time.Duration(secs)*time.Second, m.now
	l.extended = false
}

// deadline returns l's expiry time, including the extension for the latest pause if l's timer started before its end.
// After the pause, the lease gets the time that it had left before, plus one Pause, but at most a full TTL.
func (m *model) deadline(l *modelLease) time.Duration {
	if l.extended || l.timerStart >= m.pauseTo {
		return l.expiry
	}

	leftBeforePause := l.expiry - m.pauseFrom
	return m.pauseTo + min(leftBeforePause+m.opt.Pause, seconds(l.TTL))
}

// extend moves the expiry of l to until. Later pauses do not extend l again before its next renewal.
func (m *model) extend(l *modelLease, until time.Duration) {
	l.expiry, l.timerStart = until, m.now
	l.extended = true
}

// expire returns up to limit expired leases. It extends overdue leases that are entitled to an extension for a pause.
func (m *model) expire(limit int) (ids []int64) {
	for _, id := range m.overdue() {
		l := m.leases[id]
		switch {
		case m.deadline(l) > m.now:
			m.extend(l, m.deadline(l))
		case len(ids) == limit || m.now < m.nextBatch:
			return ids
		default:
			ids = append(ids, id)
		}
	}
	return ids
}

// beginTerm starts all timers with the TTLs from the log. Clients need time to find the new leader, which the model
// expresses as an empty pause that ends one Pause from now: see deadline.
func (m *model) beginTerm(term uint64, now time.Duration) {
	m.term = term
	m.now = now
	m.pauseFrom, m.pauseTo = now+m.opt.Pause, now+m.opt.Pause
	m.checkpointRetry = 0
	m.nextBatch = 0
	for _, l := range m.leases {
		*l = modelLease{Lease: l.Lease}
		m.restartTimer(l, cmp.Or(l.RemainingTTL, l.TTL))
	}
}

// applyChange applies a revocation, a grant or, for an existing lease, a checkpoint.
func (m *model) applyChange(c kv.LeaseChange) {
	l := m.leases[c.ID]
	switch {
	case c.Revoked:
		delete(m.leases, c.ID)
	case l == nil:
		m.leases[c.ID] = &modelLease{Lease: c.Lease}
		m.restartTimer(m.leases[c.ID], c.TTL)
	default:
		l.Lease, l.checkpointing = c.Lease, false
		l.needsReset = l.needsReset && l.RemainingTTL > 0
	}
}

// renew returns the error that Lessor.Renew must return. While a checkpoint is stored or in flight, the timer restarts,
// but the renewal cannot be confirmed until the checkpoint is reset.
func (m *model) renew(id int64) error {
	l := m.leases[id]
	switch {
	case m.term == 0:
		return outcome.ErrNotLeader
	case l == nil:
		return kv.ErrLeaseNotFound
	case l.expiring:
		return ErrExpiring
	}

	m.restartTimer(l, l.TTL)
	if l.RemainingTTL > 0 || l.checkpointing {
		l.needsReset = true
		return ErrPending
	}

	return nil
}

// failed models Lessor.Failed. A lease whose expiry failed gets one Pause before the next attempt, and a failed reset
// holds back all checkpoints for one Pause.
func (m *model) failed(work Work) {
	for _, id := range work.Expired {
		if l := m.leases[id]; l != nil && l.expiring {
			l.expiring = false
			m.extend(l, m.now+m.opt.Pause)
		}
	}
	for _, c := range work.Checkpoints {
		if l := m.leases[c.ID]; l != nil && l.checkpointing {
			if c.RemainingTTL == 0 {
				m.checkpointRetry = m.now + m.opt.Pause
			}
			l.checkpointing = false
			l.needsReset = l.needsReset && l.RemainingTTL > 0
		}
	}
}

// overdue returns the leases that have run out and are not expiring yet, ordered by rounded expiry time and then by ID.
func (m *model) overdue() []int64 {
	var ids []int64
	for id, l := range m.leases {
		if m.term != 0 && !l.expiring && m.roundUp(l.expiry) <= m.now {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b int64) int {
		return cmp.Or(cmp.Compare(m.roundUp(m.leases[a].expiry), m.roundUp(m.leases[b].expiry)), cmp.Compare(a, b))
	})
	return ids
}

func (m *model) roundUp(t time.Duration) time.Duration {
	for m.opt.Granularity > 0 && t%m.opt.Granularity != 0 {
		t += time.Millisecond
	}
	return t
}

func (m *model) inFlight() (expiring, checkpointing int) {
	for _, l := range m.leases {
		if l.expiring {
			expiring++
		}
		if l.checkpointing {
			checkpointing++
		}
	}
	return expiring, checkpointing
}

// modelTest makes the same calls to a Lessor and to the model.
type modelTest struct {
	*testing.T
	rng        *rand.Rand
	lessor     *Lessor
	model      *model
	now        time.Duration
	term       uint64
	unresolved []Work // returned by Work, and not yet applied or rejected
	// idleUntil is the time before which the last call to Work announced no further work. Calls that can create work
	// set it to 0.
	idleUntil time.Duration
}

func newModelTest(t *testing.T, seed uint64) *modelTest {
	opt := Options{
		Pause:              300 * time.Millisecond,
		CheckpointInterval: 2 * time.Second,
		Batch:              modelBatch,
		InFlight:           modelInFlight,
	}

	// The seeds cycle through all four combinations of a rate limit and rounding.
	if seed%2 == 1 {
		opt.BatchInterval = 120 * time.Millisecond
	}
	if seed%4 >= 2 {
		opt.Granularity = 70 * time.Millisecond
	}

	return &modelTest{
		T:      t,
		rng:    rand.New(rand.NewPCG(seed, 1)),
		lessor: New(opt),
		model:  &model{opt: opt, leases: map[int64]*modelLease{}},
	}
}

// The lessor and the model return the same results for random calls.
func TestLessorAgainstModel(t *testing.T) {
	for seed := range uint64(150) {
		p := newModelTest(t, seed)
		for step := range 1500 {
			p.step()
			p.checkInvariants()
			if t.Failed() {
				t.Fatalf("the failure above occurred with seed %d, step %d", seed, step)
			}
		}
	}
}

// step lets some time pass, and makes one random call on both the Lessor and the model.
func (p *modelTest) step() {
	r := p.rng.IntN(40)
	switch {
	case r == 0:
		p.now += time.Duration(p.rng.IntN(4000)) * time.Millisecond // a pause of the process
	case r < 25:
		p.now += time.Duration(p.rng.IntN(200)) * time.Millisecond
	}

	id := int64(p.rng.IntN(modelLeaseIDs))
	dice := p.rng.IntN(100)
	switch {
	case dice < 12:
		p.grant(id)
	case dice < 16:
		p.apply(kv.LeaseChange{Lease: kv.Lease{ID: id}, Revoked: true})
	case dice < 36:
		p.renew(id)
	case dice < 42:
		p.checkTimeLeft(id)
	case dice < 70:
		p.checkWork()
	case dice < 94:
		p.resolve()
	case dice < 97:
		p.term++
		p.unresolved = nil
		p.lessor.BeginTerm(p.term, p.now)
		p.model.beginTerm(p.term, p.now)
	case dice == 97:
		p.unresolved, p.model.term = nil, 0
		p.lessor.EndTerm()
	case dice == 98:
		p.reset()
	}
}

func (p *modelTest) apply(c kv.LeaseChange) {
	p.model.advanceClock(p.now)
	p.lessor.ApplyChanges([]kv.LeaseChange{c}, p.now)
	p.model.applyChange(c)
	p.idleUntil = 0
}

func (p *modelTest) grant(id int64) {
	if p.model.leases[id] == nil {
		p.apply(kv.LeaseChange{Lease: kv.Lease{ID: id, TTL: int64(1 + p.rng.IntN(8))}})
	}
}

func (p *modelTest) renew(id int64) {
	p.model.advanceClock(p.now)
	ttl, err := p.lessor.Renew(id, p.now)
	if want := p.model.renew(id); !errors.Is(err, want) || (err == nil && ttl != p.model.leases[id].TTL) {
		p.Errorf("Renew(%d) = %d, %v; want the full TTL, or the error %v", id, ttl, err, want)
	}
	p.idleUntil = 0
}

// checkTimeLeft compares Lessor.TimeLeft with the model. The remaining TTL is rounded down to whole seconds.
func (p *modelTest) checkTimeLeft(id int64) {
	p.model.advanceClock(p.now)
	granted, left, err := p.lessor.TimeLeft(id, p.now)
	l := p.model.leases[id]
	switch {
	case p.model.term == 0:
		if !errors.Is(err, outcome.ErrNotLeader) {
			p.Errorf("TimeLeft(%d) on a follower: error = %v, want ErrNotLeader", id, err)
		}
	case l == nil:
		if !errors.Is(err, kv.ErrLeaseNotFound) {
			p.Errorf("TimeLeft(%d) of a missing lease: error = %v, want ErrLeaseNotFound", id, err)
		}
	default:
		wantLeft := min(max(0, int64((p.model.deadline(l)-p.now).Seconds())), l.TTL)
		if err != nil || granted != l.TTL || left != wantLeft {
			p.Errorf("TimeLeft(%d) = %d, %d, %v; want %d, %d, nil", id, granted, left, err, l.TTL, wantLeft)
		}
	}
}

// checkWork calls Lessor.Work, checks its results, and records the returned work as in flight.
func (p *modelTest) checkWork() {
	p.model.advanceClock(p.now)
	for _, l := range p.model.leases {
		if p.model.now-l.timerStart >= p.model.opt.CheckpointInterval {
			l.checkpointDue = true
		}
	}

	expiring, checkpointing := p.model.inFlight()
	announcedIdle := p.now < p.idleUntil
	w, next := p.lessor.Work(p.now)
	p.idleUntil = next
	if p.model.term == 0 {
		if !w.Empty() || next != never {
			p.Errorf("Work on a follower = %+v, %v; want no work, and never", w, next)
		}
		return
	}

	if announcedIdle && !w.Empty() {
		p.Errorf("Work returned %+v before the time that the previous call announced", w)
	}
	if next < p.now || next > p.now+p.model.opt.Pause/2 {
		p.Errorf("Work at %v: next = %v, want it within half a Pause", p.now, next)
	}

	p.checkExpiries(w.Expired, min(modelBatch, modelInFlight-expiring))
	p.checkCheckpoints(w.Checkpoints, min(modelBatch, modelInFlight-checkpointing))
	if !w.Empty() {
		p.unresolved = append(p.unresolved, w)
	}
}

// checkExpiries checks the expiries that Work has returned when it had room for limit, and records them in the model.
func (p *modelTest) checkExpiries(expired []int64, limit int) {
	m := p.model
	if want := m.expire(limit); !slices.Equal(expired, want) {
		p.Errorf("expired %v, want %v", expired, want)
	}
	for _, id := range expired {
		m.leases[id].expiring = true
	}

	// The rate limit is a token bucket. Each batch uses up one BatchInterval, and an idle leader saves up the time for
	// at most 8 batches.
	if len(expired) > 0 {
		const burst = 8
		m.nextBatch = max(m.nextBatch, m.now-burst*m.opt.BatchInterval) + m.opt.BatchInterval
	}
}

// checkCheckpoints checks the checkpoints that Work has returned when it had room for limit, and records them in the
// model.
func (p *modelTest) checkCheckpoints(checkpoints []kv.Lease, limit int) {
	for _, c := range checkpoints {
		p.checkCheckpoint(c)
	}

	// A client waits for each reset, so Work may leave one out only if it could not return any more checkpoints.
	if len(checkpoints) >= limit || p.now < p.model.checkpointRetry {
		return
	}
	for id, l := range p.model.leases {
		if l.needsReset && !l.checkpointing && !l.expiring {
			p.Errorf("Work did not return the checkpoint reset that lease %d waits for", id)
		}
	}
}

// checkCheckpoint checks that the checkpoint c is justified, and records it in the model.
func (p *modelTest) checkCheckpoint(c kv.Lease) {
	l := p.model.leases[c.ID]
	if l == nil || l.checkpointing || l.expiring || p.now < p.model.checkpointRetry {
		p.Fatalf("checkpoint %+v for lease %+v, want none in this state", c, l)
	}

	if l.needsReset {
		// The only useful checkpoint is the reset of a saved TTL.
		if c.RemainingTTL != 0 || l.RemainingTTL <= 0 {
			p.Errorf("checkpoint %+v for lease %+v, want only the reset of a saved TTL", c, l)
		}
	} else {
		// A regular checkpoint saves the remaining TTL, rounded up. It must lower the TTL that the log has.
		secondsLeft := int64((p.model.deadline(l) - p.now + time.Second - 1) / time.Second)
		lowersTTL := secondsLeft > 0 && secondsLeft < cmp.Or(l.RemainingTTL, l.TTL)
		if c.RemainingTTL != secondsLeft || !lowersTTL || !l.checkpointDue {
			p.Errorf("checkpoint %+v for lease %+v, want one of %d s, and only if it is due and lowers the saved TTL",
				c, l, secondsLeft)
		}
	}

	l.checkpointing, l.checkpointDue = true, false
}

// resolve applies or rejects the oldest work whose outcome is unknown.
func (p *modelTest) resolve() {
	if len(p.unresolved) == 0 {
		return
	}

	w := p.unresolved[0]
	p.unresolved = p.unresolved[1:]
	if p.rng.IntN(3) == 0 {
		p.lessor.Failed(w, p.now)
		p.model.advanceClock(p.now)
		p.model.failed(w)
		p.idleUntil = 0
		return
	}

	for _, id := range w.Expired {
		if l := p.model.leases[id]; l != nil && l.expiring {
			p.apply(kv.LeaseChange{Lease: kv.Lease{ID: id}, Revoked: true})
		}
	}

	for _, c := range w.Checkpoints {
		if l := p.model.leases[c.ID]; l != nil && l.checkpointing {
			p.apply(kv.LeaseChange{Lease: kv.Lease{ID: c.ID, TTL: l.TTL, RemainingTTL: c.RemainingTTL}})
		}
	}
}

// reset replaces all leases by random ones and ends the term, as the installation of a snapshot does.
func (p *modelTest) reset() {
	p.unresolved = nil
	p.model.term = 0
	p.model.leases = map[int64]*modelLease{}
	var ls []kv.Lease
	for id := range int64(p.rng.IntN(modelLeaseIDs)) {
		l := kv.Lease{ID: id, TTL: 5, RemainingTTL: int64(p.rng.IntN(5))}
		ls, p.model.leases[id] = append(ls, l), &modelLease{Lease: l}
	}
	p.lessor.Reset(ls)
}

// checkInvariants verifies the invariants that hold between any two calls.
func (p *modelTest) checkInvariants() {
	expiring, checkpoints := p.model.inFlight()
	if p.model.term != 0 {
		if p.lessor.expiriesInFlight != expiring || expiring > modelInFlight {
			p.Errorf("%d expiries in flight, want %d and at most %d",
				p.lessor.expiriesInFlight, expiring, modelInFlight)
		}
		if p.lessor.checkpointsInFlight != checkpoints || checkpoints > modelInFlight {
			p.Errorf("%d checkpoints in flight, want %d and at most %d",
				p.lessor.checkpointsInFlight, checkpoints, modelInFlight)
		}
		if want := len(p.lessor.leases) - expiring; len(p.lessor.queue) != want {
			p.Errorf("queue length = %d, want %d", len(p.lessor.queue), want)
		}
	}

	// The queue is a heap by wake time. An entry may be too early, because renewals do not update it, but never late.
	for i, e := range p.lessor.queue {
		if e.l.queueIndex != int32(i) {
			p.Errorf("queue entry %d: queueIndex = %d, want %d", i, e.l.queueIndex, i)
		}
		if p.lessor.leases[e.l.ID] != e.l {
			p.Errorf("queue entry %d holds %+v, which is not a current lease", i, e.l)
		}
		if e.wake > p.lessor.wake(e.l) {
			p.Errorf("queue entry %d: wake = %v, want at most %v", i, e.wake, p.lessor.wake(e.l))
		}
		if i > 0 && p.lessor.queue.Less(i, (i-1)/2) {
			p.Errorf("queue entry %d sorts before its parent in the heap", i)
		}
	}
}
