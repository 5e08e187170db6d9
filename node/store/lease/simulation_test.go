package lease

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/kv"
)

// This file checks that no lease expires early, in a simulated cluster: three members, each with a Lessor and its own
// clock, share one log. The simulation also has a real time, which no member sees.
//
// The leader's Lessor "decides" work, which the leader then proposes to the log: the expiry of a lease, or a
// checkpoint, which records the lease's remaining TTL for the next leader.
//
// The oracle is each lease's promise: the real time of its grant or of its last confirmed keep-alive, plus its TTL.
// When an expiry is committed, the leader must have decided it at or after the promise (see applyToStore).

// entry is one command in the simulated log.
type entry struct {
	term        uint64
	deciderTerm uint64         // term of the leader that decided it; 0 for a client's command
	asOf        int            // number of entries that this leader had applied
	decided     time.Duration  // real time of the decision
	change      kv.LeaseChange // a grant if deciderTerm is 0 and Revoked is not set
	noop        bool
}

// granted is a lease in the simulated store. It must not expire before the real time promise.
type granted struct {
	kv.Lease
	at      int // index of the entry that granted it
	promise time.Duration
}

// member is a simulated member with a lessor, and a clock that is never faster than real time.
type member struct {
	le          *Lessor
	now         time.Duration
	rate        time.Duration // speed of the clock, in percent of real time
	pausedUntil time.Duration // end of a pause of the process, in real time; the clock continues
	applied     int
	term        uint64 // term in which it considers itself the leader
	noop        int    // log index of the no-op that starts that term
	// leads is set between Lessor.BeginTerm and EndTerm. A deposed leader may still have it set.
	leads   bool
	waiting []request
	decided []entry // decided but not proposed yet
}

// request is a keep-alive for which a ReadIndex round has confirmed leadership at real time at. The renewal may happen
// much later.
type request struct {
	id    int64
	grant int // index of the entry that granted the lease
	at    time.Duration
}

// simulation simulates members with one replicated log. Only the current leader commits entries; entries of a deposed
// leader are lost. A new leader takes over a random part of its predecessor's uncommitted entries.
type simulation struct {
	t       *testing.T
	rng     *rand.Rand
	real    time.Duration
	members []*member
	leader  int
	term    uint64
	log     []entry
	commit  int
	store   map[int64]*granted // as committed
	changes [][]kv.LeaseChange // lease changes of each committed entry
	stats   map[string]int
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	w := &simulation{t: t, rng: rand.New(rand.NewPCG(seed, 2)), store: map[int64]*granted{}, stats: map[string]int{}}
	for range 3 {
		le := New(Options{Pause: 500 * time.Millisecond, CheckpointInterval: 2 * time.Second, Batch: 3, InFlight: 6})
		w.members = append(w.members, &member{
			le:   le,
			now:  time.Duration(w.rng.IntN(1e9)),
			rate: w.randomClockRate(),
		})
	}
	w.elect(0)
	return w
}

// randomLeaseID returns one of only a few IDs, so that IDs are often reused.
func (w *simulation) randomLeaseID() int64 { return int64(w.rng.IntN(8)) }

// randomClockRate returns a clock speed of 80 to 100 percent of real time.
func (w *simulation) randomClockRate() time.Duration { return time.Duration(80 + w.rng.IntN(21)) }

// elect makes m the leader of a new term, with a random part of the uncommitted entries.
func (w *simulation) elect(m int) {
	w.term++
	w.leader = m
	w.log = slices.Clone(w.log[:w.commit+w.rng.IntN(len(w.log)-w.commit+1)])
	w.log = append(w.log, entry{term: w.term, noop: true}) // first entry of the term
	c := w.members[m]
	c.term, c.noop = w.term, len(w.log)
	if c.leads {
		c.le.EndTerm()
		c.leads = false
	}
}

// commitSome commits up to n entries, and applies them to the store. The members apply them later.
func (w *simulation) commitSome(n int) {
	for ; n > 0 && w.commit < len(w.log); n-- {
		e := w.log[w.commit]
		w.commit++
		w.changes = append(w.changes, w.applyToStore(e))
	}
}

// applyToStore applies one committed entry to the store and returns the lease changes. It fails the test if the entry
// expires a lease before its promise.
func (w *simulation) applyToStore(e entry) []kv.LeaseChange {
	l := w.store[e.change.ID]
	byLeader := e.deciderTerm != 0
	switch {
	case e.noop:
		return nil
	case !byLeader && !e.change.Revoked: // a grant
		if l != nil {
			return nil
		}
		w.store[e.change.ID] = &granted{Lease: e.change.Lease, at: w.commit, promise: w.real + seconds(e.change.TTL)}
		return []kv.LeaseChange{e.change}
	case l == nil || (byLeader && (e.deciderTerm != e.term || l.at > e.asOf)):
		// Like the real store, ignore a decision that was appended in another term, or that was about an earlier lease
		// with the same ID.
		w.stats["fenced"]++
		return nil
	case e.change.Revoked:
		if byLeader {
			w.stats["expired"]++
			if e.decided < l.promise {
				w.t.Errorf("lease %d, promised until %v, was expired early, at %v, by the leader of term %d",
					l.ID, l.promise, e.decided, e.deciderTerm)
			}
		}
		delete(w.store, e.change.ID)
		return []kv.LeaseChange{{Lease: l.Lease, Revoked: true}}
	}

	w.stats["checkpoints"]++
	l.RemainingTTL = e.change.RemainingTTL
	return []kv.LeaseChange{{Lease: l.Lease}}
}

// propose appends e to the log at member m. If m is a deposed leader, the entry is lost.
func (w *simulation) propose(m int, e entry) {
	if e.term = w.members[m].term; e.term == w.term {
		w.log = append(w.log, e)
	}
}

// apply applies up to n committed entries at m, and starts its leadership term if its no-op is applied.
func (w *simulation) apply(m, n int) {
	c := w.members[m]
	for ; n > 0 && c.applied < w.commit; n-- {
		c.le.ApplyChanges(w.changes[c.applied], c.now)
		c.applied++
	}
	if c.term == w.term && !c.leads && c.applied >= c.noop {
		c.le.BeginTerm(c.term, c.now)
		c.leads = true
	}
}

// request delivers a keep-alive to the leader, which confirms its leadership immediately. The renewal may be delayed.
func (w *simulation) request() {
	c := w.members[w.leader]
	id := w.randomLeaseID()
	if l := w.store[id]; l != nil && c.leads && c.applied >= l.at && len(c.waiting) < 20 {
		c.waiting = append(c.waiting, request{id: id, grant: l.at, at: w.real})
	}
}

// renew retries the waiting requests of m, even if it is no longer the leader. A confirmed renewal moves the promise,
// unless the lease has been revoked or replaced since the request.
func (w *simulation) renew(m int) {
	c := w.members[m]
	keep := c.waiting[:0]
	for _, r := range c.waiting {
		_, err := c.le.Renew(r.id, c.now)
		l := w.store[r.id]
		switch {
		// The renewal has to wait for an entry that is still in flight, so it is tried again later.
		case errors.Is(err, ErrExpiring) || errors.Is(err, ErrPending):
			w.stats[err.Error()]++
			keep = append(keep, r)
		case err == nil && l != nil && l.at == r.grant:
			w.stats["renewed"]++
			l.promise = max(l.promise, r.at+seconds(l.TTL))
		}
	}

	c.waiting = keep
}

// work calls Work on member m, and either keeps the result for proposeDecided or reports it as failed.
func (w *simulation) work(m int) {
	c := w.members[m]
	work, _ := c.le.Work(c.now)
	if w.rng.IntN(8) == 0 {
		w.stats["rejected"]++
		c.le.Failed(work, c.now)
		return
	}

	e := entry{deciderTerm: work.Term, asOf: c.applied, decided: w.real}
	for _, id := range work.Expired {
		e.change = kv.LeaseChange{Lease: kv.Lease{ID: id}, Revoked: true}
		c.decided = append(c.decided, e)
	}

	for _, checkpoint := range work.Checkpoints {
		e.change = kv.LeaseChange{Lease: kv.Lease{ID: checkpoint.ID, RemainingTTL: checkpoint.RemainingTTL}}
		c.decided = append(c.decided, e)
	}
}

// proposeDecided proposes the work that m has decided, possibly in an earlier term.
func (w *simulation) proposeDecided(m int) {
	for _, e := range w.members[m].decided {
		w.propose(m, e)
	}
	w.members[m].decided = nil
}

// advance advances real time, and each member's clock at its own speed.
func (w *simulation) advance(d time.Duration) {
	w.real += d
	for _, c := range w.members {
		c.now += d * c.rate / 100
	}
}

// step advances the time, and may cause one random event: an election, a pause, a change of a clock's speed, a client's
// grant, revocation or keep-alive, or a commit. Then one member runs, unless it is paused.
func (w *simulation) step() {
	w.advance(time.Duration(w.rng.IntN(120)) * time.Millisecond)
	m := w.rng.IntN(len(w.members))
	c := w.members[m]
	r := w.rng.IntN(200)

	switch {
	case r == 0:
		w.elect(m)
	case r == 1:
		c.pausedUntil = w.real + time.Duration(w.rng.IntN(3000))*time.Millisecond
	case r == 2 && c.term < w.term && c.leads:
		c.le.EndTerm() // it has learned that it was deposed
		c.leads = false
	case r == 3:
		c.rate = w.randomClockRate()
	case r < 12:
		w.propose(w.leader, entry{
			change: kv.LeaseChange{Lease: kv.Lease{ID: w.randomLeaseID(), TTL: int64(1 + w.rng.IntN(9))}},
		})
	case r < 15:
		w.propose(w.leader, entry{change: kv.LeaseChange{Lease: kv.Lease{ID: w.randomLeaseID()}, Revoked: true}})
	case r < 50:
		w.request()
	case r < 80:
		w.commitSome(w.rng.IntN(4))
	}

	if c = w.members[m]; c.pausedUntil <= w.real {
		w.apply(m, w.rng.IntN(5))
		if w.rng.IntN(2) == 0 {
			w.renew(m)
		}
		w.work(m)
		if w.rng.IntN(3) > 0 {
			w.proposeDecided(m)
		}
	}
}

// expireAll runs after the random steps, with one permanent leader that has a correct clock, and no keep-alives. It
// returns the number of leases that did not expire in time.
func (w *simulation) expireAll() int {
	w.elect(w.leader)
	c := w.members[w.leader]
	c.rate, c.pausedUntil = 100, 0
	w.commitSome(len(w.log))
	w.apply(w.leader, len(w.log))

	for range 120 { // 9 s of TTL, half a second of grace period, and the time to commit
		w.advance(100 * time.Millisecond)
		w.work(w.leader)
		w.proposeDecided(w.leader)
		w.commitSome(len(w.log))
		w.apply(w.leader, len(w.log))
	}

	return len(w.store)
}

// TestNoLeaseExpiresEarly simulates slow and suspended members, leaders that do not know that they were deposed, lost
// and delayed work, and reused IDs. No lease may expire by a decision taken before its last confirmed renewal plus TTL,
// in real time. Under one permanent leader all leases must expire.
func TestNoLeaseExpiresEarly(t *testing.T) {
	t.Parallel()
	total := map[string]int{}
	for seed := range uint64(seeds.Count(300)) {
		w := newSimulation(t, seed)
		for step := range 2000 {
			w.step()
			if t.Failed() {
				t.Fatalf("the failure above occurred with seed %d, step %d", seed, step)
			}
		}

		if n := w.expireAll(); n > 0 || t.Failed() {
			t.Fatalf("seed %d, with a stable leader: %d leases never expired, want 0 and no early expiry", seed, n)
		}

		for what, n := range w.stats {
			total[what] += n
		}
	}

	t.Log(fmt.Sprint(total))
	for _, what := range []string{
		"fenced", "expired", "checkpoints", "renewed", "rejected", ErrExpiring.Error(), ErrPending.Error(),
	} {
		if total[what] < 100 {
			t.Errorf("coverage: %q occurred %d times, want at least 100", what, total[what])
		}
	}
}

// The leases of TestNoLeaseExpiresLate.
const (
	abandonedLease = 1
	renewedLease   = 2
)

// TestNoLeaseExpiresLate runs random patterns of process pauses and leader changes. An abandoned lease must expire
// within twice its TTL of running time, plus one TTL and one Pause for each leader change. A lease that is renewed
// every third of its TTL must never expire.
func TestNoLeaseExpiresLate(t *testing.T) {
	t.Parallel()
	for seed := range uint64(seeds.Count(10_000)) {
		if err := runWithPauses(rand.New(rand.NewPCG(seed, 3))); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// runWithPauses runs one random pattern until the abandoned lease expires.
func runWithPauses(rng *rand.Rand) error {
	opt := options()
	// Choose the pattern. The process runs for stepsPerRun steps and then pauses, and a new term begins after every
	// stepsPerTerm steps. The TTL is above the minimum of 1.5 times Pause.
	opt.Pause = 100 * time.Millisecond << rng.IntN(8)
	step := opt.Pause / 10
	ttl := int64(1.5*opt.Pause.Seconds()) + 1 + rng.Int64N(20)
	pause := step * time.Duration(rng.IntN(20<<rng.IntN(6)))
	stepsPerRun := 2 + rng.IntN(10<<rng.IntN(5))
	stepsPerTerm := 2 + rng.IntN(int(3*seconds(ttl)/step))

	le := New(opt)
	le.BeginTerm(1, 0)
	le.ApplyChanges([]kv.LeaseChange{grant(abandonedLease, ttl), grant(renewedLease, ttl)}, 0)

	var now, nextRenewal time.Duration
	// bound is the time by which the abandoned lease must have expired. Pauses and leader changes add to it.
	bound := 2 * seconds(ttl)
	for i := 1; now <= bound; i++ {
		now += step
		if now >= nextRenewal {
			if _, err := le.Renew(renewedLease, now); err != nil {
				return err
			}
			nextRenewal = now + seconds(ttl)/3
		}

		if i%stepsPerRun == 0 {
			// Let the lessor read the clock just before the pause, so that it sees the whole pause as one gap.
			le.read(now)
			now += pause
			bound += pause
		}

		w, _ := le.Work(now) // after a pause, before any keep-alive is read
		if slices.Contains(w.Expired, renewedLease) {
			return fmt.Errorf("the renewed lease of %d s has expired at %v", ttl, now)
		}
		if len(w.Expired) > 0 {
			return nil
		}

		if i%stepsPerTerm == 0 && le.term < 10 {
			le.BeginTerm(le.term+1, now)
			bound += seconds(ttl) + opt.Pause
		}
	}
	return fmt.Errorf("the abandoned lease of %d s is alive at %v in term %d, with a pause of %v after each %v",
		ttl, now, le.term, pause, step*time.Duration(stepsPerRun))
}
