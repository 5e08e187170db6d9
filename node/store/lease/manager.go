package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// Log is the replicated log as leases use it.
type Log interface {
	// Propose replicates a command and returns its result once this member has applied it.
	Propose(ctx context.Context, c command.Command) (kv.Result, error)
	// ConfirmLeader confirms that this member led after it was called, or that it knows the leader that did.
	ConfirmLeader(ctx context.Context) error
	// Barrier is ConfirmLeader, and also waits until the store has applied everything that was committed then.
	Barrier(ctx context.Context) error
	// MayRevoke reports whether an entry of this leader's term that is not applied yet may revoke a lease.
	MayRevoke(id int64) bool
	// LeaderTerm is the term in which this member leads, 0 while it does not.
	LeaderTerm() uint64
}

// Clock is the time that a Manager uses.
type Clock struct {
	// Now is the time since any fixed moment. It never goes back.
	Now func() time.Duration
	// After delivers once after that time. A timer that is not needed any more is collected as garbage.
	After func(time.Duration) <-chan time.Time
}

// The rate at which the leader revokes expired leases. One log entry can revoke expiryBatch of them without delaying
// what follows it by more than some milliseconds, and with expiryInFlight of them in flight client writes get
// between. At the even rate that follows, at most 11,400 a second, 100,000 leases that expire together are revoked in
// 9 s, where the log keeps up. Leases that expire within one expiryGrain are revoked in order of their IDs,
// which costs the store less. etcd looks for expired leases every 500 ms.
const (
	expiryBatch    = 64
	expiryInFlight = 8 * expiryBatch
	expiryEvery    = 5600 * time.Microsecond
	expiryGrain    = 100 * time.Millisecond
)

// checkpointInterval is how often the remaining TTL of a lease is saved, as in etcd.
const checkpointInterval = 5 * time.Minute

// Timeouts are the member's timeouts.
type Timeouts struct {
	Election time.Duration
	Request  time.Duration // how long a request waits for an expiry or a checkpoint in flight
}

// Manager keeps a member's leases: what its store has applied of them and, while the member leads, the time that is
// left of each. It is safe for concurrent use.
type Manager struct {
	timeouts Timeouts
	clock    Clock
	log      Log
	store    *kv.Store
	logger   logr.Logger
	wake     chan struct{} // Run has something to do

	mu struct {
		sync.Mutex
		lessor *Lessor
		// appliedIndex and appliedTerm are of the newest entry that the lessor knows of.
		appliedIndex, appliedTerm uint64
		changed                   chan struct{} // closed when a retry may have another result
		nextWarning               time.Duration // earliest time at which a rejected expiry is logged
	}
}

// NewManager makes a manager with the leases of a store. From then on Applied must receive what the store applies.
// An error means that the store cannot be read.
func NewManager(log Log, store *kv.Store, timeouts Timeouts, clock Clock, logger logr.Logger) (*Manager, error) {
	m := &Manager{
		timeouts: timeouts,
		clock:    clock,
		log:      log,
		store:    store,
		logger:   logger,
		wake:     make(chan struct{}, 1),
	}

	m.mu.changed = make(chan struct{})
	m.mu.lessor = New(Options{
		Pause:              timeouts.Election,
		CheckpointInterval: checkpointInterval,
		Batch:              expiryBatch,
		InFlight:           expiryInFlight,
		BatchInterval:      expiryEvery,
		Granularity:        min(expiryGrain, timeouts.Election),
	})

	at := store.Applied()
	return m, m.Applied(kv.Changes{Index: at.Index, Term: at.Term, Switched: true})
}

// Applied receives what the store has applied, in order. An error means that the store cannot be read.
func (m *Manager) Applied(c kv.Changes) error {
	var all []kv.Lease
	if c.Switched {
		v := m.store.View()
		err := v.Leases(func(l kv.Lease) bool {
			all = append(all, l)
			return true
		})
		if err = errors.Join(err, v.Close()); err != nil {
			return fmt.Errorf("read the leases: %w", err)
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	newTerm := m.mu.appliedTerm != c.Term
	m.mu.appliedIndex, m.mu.appliedTerm = c.Index, c.Term
	switch {
	case c.Switched:
		m.mu.lessor.Reset(all)
	case len(c.Leases) > 0 || len(c.RejectedExpiries) > 0:
		// The result of the proposal cannot replace this report: after a timeout it never arrives.
		m.mu.lessor.Failed(Work{Term: c.Term, Expired: c.RejectedExpiries}, m.clock.Now())
		m.mu.lessor.ApplyChanges(c.Leases, m.clock.Now())
	case !newTerm:
		return nil
	}

	m.notifyLocked()
	return nil
}

// notifyLocked wakes the requests that wait for a change, and Run.
func (m *Manager) notifyLocked() {
	close(m.mu.changed)
	m.mu.changed = make(chan struct{})
	m.signal()
}

func (m *Manager) signal() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// Run revokes expired leases, and replicates the time that is left of others, while this member leads. It returns
// when ctx ends and its last proposals have been answered.
func (m *Manager) Run(ctx context.Context) {
	var proposals sync.WaitGroup
	for ctx.Err() == nil {
		all, wait := m.Decisions()
		for _, d := range all {
			proposals.Go(func() { m.propose(ctx, d) }) // the lessor bounds how many of these are in flight
		}
		if wait == 0 { // in virtual time, a timer of 0 can crash the race detector: see package nodetest
			continue
		}

		select {
		case <-ctx.Done():
		case <-m.clock.After(wait):
		case <-m.wake:
		}
	}
	proposals.Wait()
}

// propose proposes a decision and reports its outcome. If the disk has no space to delete the keys of all expired
// leases, it proposes each half on its own, so that one large lease does not keep the others alive.
func (m *Manager) propose(ctx context.Context, d Decision) {
	_, err := m.log.Propose(ctx, d.Command)
	expired := d.Work.Expired
	if len(expired) < 2 || !errors.As(err, new(*outcome.DeletionError)) {
		m.Proposed(d, err)
		return
	}

	for _, half := range [][]int64{expired[:len(expired)/2], expired[len(expired)/2:]} {
		revocation := *d.Command.Revoke
		revocation.Leases = half
		part := Decision{
			Work:    Work{Term: d.Work.Term, Expired: half},
			Command: command.Command{Revoke: &revocation},
		}
		m.propose(ctx, part)
	}
}

// Decision is a command that the leader proposes about leases, and the work that it does.
type Decision struct {
	Work    Work
	Command command.Command
}

// Decisions returns what this member must propose now, as the leader, and after which time it must be called again at
// the latest. The member itself must propose each decision, once. The leader begins to count time once an entry of its
// term has been applied: nothing of an earlier term can follow then.
func (m *Manager) Decisions() (all []Decision, next time.Duration) {
	leaderTerm := m.log.LeaderTerm()
	m.mu.Lock()
	now, lessor := m.clock.Now(), m.mu.lessor
	if lessor.term != 0 && lessor.term != leaderTerm {
		lessor.EndTerm()
		m.notifyLocked()
	}

	// Winning the election is not enough: grants, revocations and checkpoints of the previous leader may still wait for
	// the applier, and the lessor would answer from outdated leases.
	if lessor.term != leaderTerm && m.mu.appliedTerm == leaderTerm {
		lessor.BeginTerm(leaderTerm, now)
		m.notifyLocked()
	}

	lessor.SetFrozen(m.store.Frozen(), now)
	work, at := lessor.Work(now)
	applied := m.mu.appliedIndex
	m.mu.Unlock()

	// The lessor takes a gap of more than an election timeout between two calls for a pause of the process, and extends
	// leases. Calls at half that interval keep an idle leader from appearing paused.
	return decisions(work, applied), min(max(at-now, 0), m.timeouts.Election/2)
}

// Proposed reports the outcome of a decision. If it was certainly not carried out, the leader decides again.
//
// A decision that has timed out is not proposed again. The leader has appended it to its own log, so it is applied
// unless the term ends, and then the next leader decides. If a timeout counted as a failure, the lease could be renewed
// again, and the entry would then revoke a lease whose holder was just promised a whole TTL.
func (m *Manager) Proposed(d Decision, err error) {
	stopping := errors.Is(err, outcome.ErrStopped) || errors.Is(err, context.Canceled)
	timedOut := errors.Is(err, outcome.ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
	if err == nil || stopping || timedOut {
		return
	}

	m.mu.Lock()
	now := m.clock.Now()
	m.mu.lessor.Failed(d.Work, now)
	m.notifyLocked()

	warn := len(d.Work.Expired) > 0 && d.Work.Term == m.mu.lessor.term && now >= m.mu.nextWarning
	if warn {
		m.mu.nextWarning = now + time.Minute
	}
	m.mu.Unlock()

	if warn {
		logging.Warn(m.logger, "cannot revoke an expired lease; its keys stay until a retry succeeds",
			"lease", fmt.Sprintf("%016x", uint64(d.Work.Expired[0])), "error", err)
	}
}

// decisions splits work into commands. seen is the newest entry that the work is based on.
func decisions(w Work, seen uint64) (all []Decision) {
	if len(w.Expired) > 0 {
		all = append(all, Decision{
			Work:    Work{Term: w.Term, Expired: w.Expired},
			Command: command.Command{Revoke: &command.Revocation{Term: w.Term, AppliedIndex: seen, Leases: w.Expired}},
		})
	}
	if len(w.Checkpoints) > 0 {
		all = append(all, Decision{
			Work: Work{Term: w.Term, Checkpoints: w.Checkpoints},
			Command: command.Command{Checkpoint: &command.Checkpoint{
				Term:         w.Term,
				AppliedIndex: seen,
				Leases:       w.Checkpoints,
			}},
		})
	}
	return all
}

// MinTTL is the shortest time that a lease is granted for, in seconds: one and a half election timeouts, as in etcd.
func (m *Manager) MinTTL() int64 { return int64(math.Ceil(1.5 * m.timeouts.Election.Seconds())) }

// Renew restarts the time of leases, with one read round for all. It returns for how many seconds each was granted, 0
// if it does not exist or is non-renewable. With an error it returns the results of the first leases. Errors:
// outcome.ErrNotLeader, kv.ErrCorruptAlarm, outcome.ErrUnknown after a timeout, Barrier's errors, or the context's.
func (m *Manager) Renew(ctx context.Context, ids []int64) (ttls []int64, err error) {
	if m.log.LeaderTerm() == 0 {
		return nil, outcome.ErrNotLeader
	}

	// A renewal is not in the log, so only this round shows that the member still leads. A leader that is cut off would
	// otherwise keep confirming a lock's lease, while its successor lets the lease expire and a second client takes the
	// lock.
	if err := m.log.ConfirmLeader(ctx); err != nil {
		return nil, err
	}

	// After a move, the lease runs out in the new cluster, which then gives its lock to the next client. If the source
	// went on confirming renewals, a client that is still connected to it would believe that it holds the lock too.
	if m.store.Frozen() {
		return nil, kv.ErrCorruptAlarm
	}

	// Every lease is extended before any of them waits for the store. Time runs on while the applier is busy, so a
	// large deletion could otherwise cost a lease that was renewed in time.
	ttls = make([]int64, len(ids))
	for i, id := range ids {
		ttls[i] = m.RenewAhead(id)
	}
	first := slices.Index(ttls, 0)
	if first < 0 {
		return ttls, nil
	}

	// A 0 is not final yet: the lease's grant may be committed but not applied. A client that receives 0 gives up its
	// lease.
	if err := m.log.Barrier(ctx); err != nil {
		return ttls[:first], err
	}
	for i, id := range ids {
		if ttls[i] != 0 {
			continue
		}
		err := m.awaitAnswer(ctx, func() (changed <-chan struct{}, err error) {
			ttls[i], changed, err = m.RenewConfirmed(id)
			return changed, err
		})
		if err != nil && !errors.Is(err, kv.ErrLeaseNotFound) {
			return ttls[:i], err
		}
	}
	return ttls, nil
}

// RenewAhead renews a lease ahead of the store, for a request that arrived before Log.ConfirmLeader. It returns the TTL
// in seconds, or 0 if the answer depends on entries that are not applied yet: see RenewConfirmed.
func (m *Manager) RenewAhead(id int64) int64 {
	// In the other order, a revocation could be applied between the two steps, and neither would see it.
	revoking := m.log.MayRevoke(id)
	ttl, _, err := m.RenewConfirmed(id)
	if revoking || err != nil {
		return 0
	}
	return ttl
}

// RenewConfirmed renews a lease for a request that arrived before Log.Barrier.
// It fails like Lessor.Renew; changed is closed when a retry may have another result.
func (m *Manager) RenewConfirmed(id int64) (ttl int64, changed <-chan struct{}, err error) {
	changed, err = m.query(func(le *Lessor, now time.Duration) (err error) {
		ttl, err = le.Renew(id, now)
		return err
	})
	return ttl, changed, err
}

// TimeLeft returns for how many seconds a lease was granted and how many are left. Errors:
// kv.ErrLeaseNotFound, and the errors of Renew except kv.ErrCorruptAlarm.
func (m *Manager) TimeLeft(ctx context.Context, id int64) (granted, left int64, err error) {
	err = m.asLeader(ctx, func() (<-chan struct{}, error) {
		return m.query(func(le *Lessor, now time.Duration) (err error) {
			granted, left, err = le.TimeLeft(id, now)
			return err
		})
	})
	return granted, left, err
}

// HasShorterTTL reports whether one of the leases exists, and was granted for less than a time. Any member can answer.
func (m *Manager) HasShorterTTL(ids []int64, than time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, id := range ids {
		if l := m.mu.lessor.leases[id]; l != nil && float64(l.TTL) < than.Seconds() {
			return true
		}
	}
	return false
}

// SortByExpiry sorts leases by the second in which they expire. Only the leader knows that: elsewhere the order stays
// as it is.
func (m *Manager) SortByExpiry(ids []int64) {
	left := make(map[int64]int64, len(ids))
	_, err := m.query(func(le *Lessor, now time.Duration) error {
		for _, id := range ids {
			_, left[id], _ = le.TimeLeft(id, now) // 0 for a lease that was deleted meanwhile
		}
		return nil
	})
	if err == nil {
		slices.SortStableFunc(ids, func(a, b int64) int { return cmp.Compare(left[a], left[b]) })
	}
}

// asLeader queries the lessor once a read round has confirmed this member's leadership.
func (m *Manager) asLeader(ctx context.Context, query func() (changed <-chan struct{}, err error)) error {
	if m.log.LeaderTerm() == 0 {
		return outcome.ErrNotLeader
	}

	if err := m.log.Barrier(ctx); err != nil {
		return err
	}
	return m.awaitAnswer(ctx, query)
}

// awaitAnswer repeats a query of the lessor until the answer no longer depends on an entry in flight.
func (m *Manager) awaitAnswer(ctx context.Context, query func() (changed <-chan struct{}, err error)) error {
	timeout := m.clock.After(m.timeouts.Request)
	for {
		changed, err := query()
		inFlight := errors.Is(err, ErrExpiring) || errors.Is(err, ErrPending)
		termIsBeginning := errors.Is(err, outcome.ErrNotLeader) && m.log.LeaderTerm() != 0
		if !inFlight && !termIsBeginning {
			return err
		}

		m.signal()
		select {
		case <-changed:
		case <-timeout:
			return outcome.ErrUnknown
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// query queries the lessor, if it counts time in the term in which this member leads. changed is closed when a retry
// may have another result.
func (m *Manager) query(query func(*Lessor, time.Duration) error) (changed <-chan struct{}, err error) {
	term := m.log.LeaderTerm()
	m.mu.Lock()
	defer m.mu.Unlock()
	if term == 0 || term != m.mu.lessor.term {
		return m.mu.changed, outcome.ErrNotLeader
	}
	return m.mu.changed, query(m.mu.lessor, m.clock.Now())
}
