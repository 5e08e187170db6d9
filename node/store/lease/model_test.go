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

// model is a reference implementation of Lessor. It has no queue, and simply scans all leases. The package doc
// describes the rules for pauses and checkpoints that it follows.
type model struct {
	opt       Options
	leases    map[int64]*modelLease
	term      uint64
	now       time.Duration
	pauseFrom time.Duration
	pauseTo   time.Duration
	retry     time.Duration // Work returns no checkpoint before this time
	nextBatch time.Duration // Work returns no expiry before this time
}

type modelLease struct {
	kv.Lease
	expiry, counted           time.Duration
	expiring                  bool
	extended                  bool
	checkpointing, needsReset bool
	checkpointDue             bool // a checkpoint was due, so Work may return it even after a renewal
}

func (w *model) read(now time.Duration) {
	if w.term == 0 || now <= w.now {
		return
	}
	if now-w.now > w.opt.Pause {
		w.pauseFrom, w.pauseTo = w.now, now
	}
	w.now = now
}

// count restarts l's timer with the given number of seconds.
func (w *model) count(l *modelLease, secs int64) {
	l.expiry, l.counted = w.now+time.Duration(secs)*time.Second, w.now
	l.extended = false
}

// deadline returns l's expiry time. The time that was left before the latest pause restarts at the end of that pause.
func (w *model) deadline(l *modelLease) time.Duration {
	if l.extended || l.counted >= w.pauseTo {
		return l.expiry
	}

	left := l.expiry - w.pauseFrom + w.opt.Pause
	return w.pauseTo + min(left, seconds(l.TTL))
}

func (w *model) extend(l *modelLease, until time.Duration) {
	l.expiry, l.counted = until, w.now
	l.extended = true
}

// expire returns up to limit expired leases. It extends overdue leases that are entitled to an extension for a pause.
func (w *model) expire(limit int) (ids []int64) {
	for _, id := range w.overdue() {
		l := w.leases[id]
		switch {
		case w.deadline(l) > w.now:
			w.extend(l, w.deadline(l))
		case len(ids) == limit || w.now < w.nextBatch:
			return ids
		default:
			ids = append(ids, id)
		}
	}
	return ids
}

func (w *model) beginTerm(term uint64, now time.Duration) {
	w.term = term
	w.now = now
	w.pauseFrom, w.pauseTo = now+w.opt.Pause, now+w.opt.Pause
	w.retry = 0
	w.nextBatch = 0
	for _, l := range w.leases {
		*l = modelLease{Lease: l.Lease}
		w.count(l, cmp.Or(l.RemainingTTL, l.TTL))
	}
}

func (w *model) changed(c kv.LeaseChange) {
	l := w.leases[c.ID]
	switch {
	case c.Revoked:
		delete(w.leases, c.ID)
	case l == nil:
		w.leases[c.ID] = &modelLease{Lease: c.Lease}
		w.count(w.leases[c.ID], c.TTL)
	default:
		l.Lease, l.checkpointing = c.Lease, false
		l.needsReset = l.needsReset && l.RemainingTTL > 0
	}
}

func (w *model) renew(id int64) error {
	l := w.leases[id]
	switch {
	case w.term == 0:
		return outcome.ErrNotLeader
	case l == nil:
		return kv.ErrLeaseNotFound
	case l.expiring:
		return ErrExpiring
	}

	w.count(l, l.TTL)
	if l.RemainingTTL > 0 || l.checkpointing {
		l.needsReset = true
		return ErrPending
	}

	return nil
}

// overdue returns all leases that have run out, in order.
func (w *model) overdue() []int64 {
	var ids []int64
	for id, l := range w.leases {
		if w.term != 0 && !l.expiring && w.roundUp(l.expiry) <= w.now {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b int64) int {
		return cmp.Or(cmp.Compare(w.roundUp(w.leases[a].expiry), w.roundUp(w.leases[b].expiry)), cmp.Compare(a, b))
	})
	return ids
}

func (w *model) roundUp(t time.Duration) time.Duration {
	for w.opt.Granularity > 0 && t%w.opt.Granularity != 0 {
		t += time.Millisecond
	}
	return t
}

func (w *model) inFlight() (expiring, checkpointing int) {
	for _, l := range w.leases {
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
	rng       *rand.Rand
	le        *Lessor
	model     *model
	now       time.Duration
	term      uint64
	handedOut []Work // returned by Work, with the outcome still unknown
	next      time.Duration
}

func newModelTest(t *testing.T, seed uint64) *modelTest {
	opt := Options{Pause: 300 * time.Millisecond, CheckpointInterval: 2 * time.Second, Batch: 5, InFlight: 7}
	if seed%2 == 1 {
		opt.BatchInterval = 120 * time.Millisecond
	}
	if seed%4 >= 2 {
		opt.Granularity = 70 * time.Millisecond
	}

	return &modelTest{
		T:     t,
		rng:   rand.New(rand.NewPCG(seed, 1)),
		le:    New(opt),
		model: &model{opt: opt, leases: map[int64]*modelLease{}},
	}
}

// The lessor and the model return the same results for random calls.
func TestLessorAgainstModel(t *testing.T) {
	for seed := range uint64(150) {
		p := newModelTest(t, seed)
		for step := range 1500 {
			p.step()
			p.check()
			if t.Failed() {
				t.Fatalf("the failure above occurred with seed %d, step %d", seed, step)
			}
		}
	}
}

func (p *modelTest) step() {
	r := p.rng.IntN(40)
	switch {
	case r == 0:
		p.now += time.Duration(p.rng.IntN(4000)) * time.Millisecond // a pause of the process
	case r < 25:
		p.now += time.Duration(p.rng.IntN(200)) * time.Millisecond
	}

	id := int64(p.rng.IntN(12))
	dice := p.rng.IntN(100)
	switch {
	case dice < 12:
		p.grant(id)
	case dice < 16:
		p.apply(kv.LeaseChange{Lease: kv.Lease{ID: id}, Revoked: true})
	case dice < 36:
		p.renew(id)
	case dice < 42:
		p.left(id)
	case dice < 70:
		p.work()
	case dice < 94:
		p.resolve()
	case dice < 97:
		p.term++
		p.handedOut = nil
		p.le.BeginTerm(p.term, p.now)
		p.model.beginTerm(p.term, p.now)
	case dice == 97:
		p.handedOut, p.model.term = nil, 0
		p.le.EndTerm()
	case dice == 98:
		p.reset()
	}
}

func (p *modelTest) apply(c kv.LeaseChange) {
	p.model.read(p.now)
	p.le.ApplyChanges([]kv.LeaseChange{c}, p.now)
	p.model.changed(c)
	p.next = 0
}

func (p *modelTest) grant(id int64) {
	if p.model.leases[id] == nil {
		p.apply(kv.LeaseChange{Lease: kv.Lease{ID: id, TTL: int64(1 + p.rng.IntN(8))}})
	}
}

func (p *modelTest) renew(id int64) {
	p.model.read(p.now)
	ttl, err := p.le.Renew(id, p.now)
	if want := p.model.renew(id); !errors.Is(err, want) || (err == nil && ttl != p.model.leases[id].TTL) {
		p.Errorf("Renew(%d) = %d, %v; want the full TTL, or the error %v", id, ttl, err, want)
	}
	p.next = 0
}

func (p *modelTest) left(id int64) {
	p.model.read(p.now)
	granted, left, err := p.le.TimeLeft(id, p.now)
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
	case err != nil || granted != l.TTL || left != min(max(0, int64((p.model.deadline(l)-p.now).Seconds())), l.TTL):
		p.Errorf("lease %d: %d of %d left: %v, want %v of %d",
			id, left, granted, err, p.model.deadline(l)-p.now, l.TTL)
	}
}

func (p *modelTest) work() {
	p.model.read(p.now)
	for _, l := range p.model.leases {
		l.checkpointDue = l.checkpointDue || p.model.now-l.counted >= p.model.opt.CheckpointInterval
	}

	expiring, checkpoints := p.model.inFlight()
	w, next := p.le.Work(p.now)
	nothingDue := p.now < p.next
	p.next = next
	if p.model.term == 0 {
		if !w.Empty() || next != never {
			p.Errorf("Work on a follower = %+v, %v; want no work, and never", w, next)
		}
		return
	}

	if want := p.model.expire(min(5, 7-expiring)); !slices.Equal(w.Expired, want) {
		p.Errorf("expired %v, want %v", w.Expired, want)
	}
	if nothingDue && !w.Empty() {
		p.Errorf("Work returned %+v before the time that the previous call announced", w)
	}
	if next < p.now || next > p.now+p.model.opt.Pause/2 {
		p.Errorf("Work at %v: next = %v, want it within half a Pause", p.now, next)
	}

	for _, id := range w.Expired {
		p.model.leases[id].expiring = true
	}

	if len(w.Expired) > 0 {
		p.model.nextBatch = max(p.model.nextBatch, p.model.now-8*p.model.opt.BatchInterval) + p.model.opt.BatchInterval
	}

	for _, c := range w.Checkpoints {
		p.checkpoint(c)
	}

	for id, l := range p.model.leases {
		waits := l.needsReset && !l.checkpointing && !l.expiring
		if waits && p.now >= p.model.retry && len(w.Checkpoints) < min(5, 7-checkpoints) {
			p.Errorf("Work did not return the checkpoint reset that lease %d waits for", id)
		}
	}

	if !w.Empty() {
		p.handedOut = append(p.handedOut, w)
	}
}

// checkpoint checks a checkpoint that Work has returned, and records it in the model.
func (p *modelTest) checkpoint(c kv.Lease) {
	l := p.model.leases[c.ID]
	if l == nil || l.checkpointing || l.expiring || p.now < p.model.retry {
		p.Fatalf("checkpoint %+v for lease %+v, want none in this state", c, l)
	}

	left := int64((p.model.deadline(l) - p.now + time.Second - 1) / time.Second)
	switch {
	case l.needsReset && c.RemainingTTL == 0 && l.RemainingTTL > 0:
	case !l.needsReset && c.RemainingTTL == left && left > 0 && left < cmp.Or(l.RemainingTTL, l.TTL) && l.checkpointDue:
	default:
		p.Errorf("checkpoint %+v for lease %+v, want a needed reset, or a due checkpoint of %d s", c, l, left)
	}

	l.checkpointing, l.checkpointDue = true, false
}

// resolve applies or rejects the oldest work whose outcome is unknown.
func (p *modelTest) resolve() {
	if len(p.handedOut) == 0 {
		return
	}

	w := p.handedOut[0]
	p.handedOut = p.handedOut[1:]
	if p.rng.IntN(3) == 0 {
		p.le.Failed(w, p.now)
		p.model.read(p.now)
		p.model.failed(w)
		p.next = 0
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

func (w *model) failed(work Work) {
	for _, id := range work.Expired {
		if l := w.leases[id]; l != nil && l.expiring {
			l.expiring = false
			w.extend(l, w.now+w.opt.Pause)
		}
	}
	for _, c := range work.Checkpoints {
		if l := w.leases[c.ID]; l != nil && l.checkpointing {
			if c.RemainingTTL == 0 {
				w.retry = w.now + w.opt.Pause
			}
			l.checkpointing = false
			l.needsReset = l.needsReset && l.RemainingTTL > 0
		}
	}
}

func (p *modelTest) reset() {
	p.handedOut = nil
	p.model.term = 0
	p.model.leases = map[int64]*modelLease{}
	var ls []kv.Lease
	for id := range int64(p.rng.IntN(12)) {
		l := kv.Lease{ID: id, TTL: 5, RemainingTTL: int64(p.rng.IntN(5))}
		ls, p.model.leases[id] = append(ls, l), &modelLease{Lease: l}
	}
	p.le.Reset(ls)
}

// check verifies the invariants that hold between any two calls.
func (p *modelTest) check() {
	expiring, checkpoints := p.model.inFlight()
	if p.model.term != 0 {
		if p.le.expiriesInFlight != expiring || expiring > 7 {
			p.Errorf("%d expiries in flight, want %d and at most 7", p.le.expiriesInFlight, expiring)
		}
		if p.le.checkpointsInFlight != checkpoints || checkpoints > 7 {
			p.Errorf("%d checkpoints in flight, want %d and at most 7", p.le.checkpointsInFlight, checkpoints)
		}
		if want := len(p.le.leases) - expiring; len(p.le.queue) != want {
			p.Errorf("queue length = %d, want %d", len(p.le.queue), want)
		}
	}

	for i, e := range p.le.queue {
		if e.l.queueIndex != int32(i) {
			p.Errorf("queue entry %d: queueIndex = %d, want %d", i, e.l.queueIndex, i)
		}
		if p.le.leases[e.l.ID] != e.l {
			p.Errorf("queue entry %d holds %+v, which is not a current lease", i, e.l)
		}
		if e.wake > p.le.wake(e.l) {
			p.Errorf("queue entry %d: wake = %v, want at most %v", i, e.wake, p.le.wake(e.l))
		}
		if i > 0 && p.le.queue.Less(i, (i-1)/2) {
			p.Errorf("queue entry %d sorts before its parent in the heap", i)
		}
	}
}
