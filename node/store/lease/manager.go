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

// Log is the part of the replicated log that the Manager uses.
type Log interface {
	// Propose replicates a command and returns its result once this member has applied it.
	Propose(ctx context.Context, c command.Command) (kv.Result, error)
	// ConfirmLeader runs a ReadIndex round. It confirms that this member, or the leader that it knows, was the leader
	// at some point after the call started.
	ConfirmLeader(ctx context.Context) error
	// Barrier is like ConfirmLeader, but also waits until the store has applied everything that was committed at that
	// point.
	Barrier(ctx context.Context) error
	// MayRevoke reports whether an unapplied entry of this leader's term may revoke the lease id.
	MayRevoke(id int64) bool
	// LeaderTerm returns the current term if this member is the leader, and 0 otherwise.
	LeaderTerm() uint64
}

// Clock is the Manager's time source.
type Clock struct {
	// Now returns the time since an arbitrary fixed moment. It never decreases.
	Now func() time.Duration
	// After is like time.After. The Manager never stops its timers, and relies on their garbage collection.
	After func(time.Duration) <-chan time.Time
}

// These constants set the rate at which the leader revokes expired leases.
//
// The rate is at most expiryBatch leases every expiryEvery, or 11,400 per second. For example, 100,000 leases that
// expire together are revoked in 9 s if the log keeps up.
//
// One log entry can revoke expiryBatch leases without delaying later entries by more than a few milliseconds. The limit
// of expiryInFlight leases leaves room for client writes in between. Leases that expire within the same expiryGrain are
// revoked in ID order, which is cheaper for the store. Batches of 32 or 128 make no measurable difference. For
// comparison, etcd checks for expired leases every 500 ms.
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

// Manager serves lease requests on one member, and expires leases while the member is the leader. It is safe for
// concurrent use.
//
// It wraps a Lessor, which holds the leases and their timers but performs no I/O. Grants and revocations go through the
// log, whereas a renewal only resets a timer on the leader. A lease expires in these steps:
//
//  1. Run calls Decisions, and the Lessor returns the lease as Work. From now on, renewals of the lease have to wait.
//  2. Run proposes the revocation. If the proposal definitely fails, Proposed hands the lease back to the Lessor.
//  3. The store applies the revocation, and Applied removes the lease from the Lessor. The waiting renewals fail.
//
// Checkpoints take the same path. A checkpoint saves a lease's remaining TTL for the next leader.
type Manager struct {
	timeouts Timeouts
	clock    Clock
	log      Log
	store    *kv.Store
	logger   logr.Logger
	wake     chan struct{} // wakes Run

	mu struct {
		sync.Mutex
		lessor *Lessor
		// appliedIndex and appliedTerm identify the newest entry whose changes the lessor has received.
		appliedIndex, appliedTerm uint64
		changed                   chan struct{} // closed when a retried request may get a different result
		nextWarning               time.Duration // earliest time at which a rejected expiry is logged
	}
}

// NewManager creates a manager with the leases that store currently holds. From then on, the caller must pass all of
// the store's changes to Applied. An error means that the store cannot be read.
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

// Applied updates the manager with a batch that the store has applied. Batches must arrive in order. An error means
// that the store cannot be read.
func (m *Manager) Applied(c kv.Changes) error {
	var all []kv.Lease
	if c.Switched { // the whole state is new, at startup or after a snapshot, so reload all leases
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
		// The store can reject the revocation of an expired lease when it applies it. The lessor learns that here
		// rather than from the proposal's result, because that result never arrives after a timeout.
		m.mu.lessor.Failed(Work{Term: c.Term, Expired: c.RejectedExpiries}, m.clock.Now())
		m.mu.lessor.ApplyChanges(c.Leases, m.clock.Now())
	case !newTerm: // nothing has changed that Run or a request could be waiting for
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

// Wake makes Run check Log.LeaderTerm now. It does not block.
func (m *Manager) Wake() { m.signal() }

func (m *Manager) signal() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// Run proposes the revocation of expired leases and checkpoints of remaining TTLs while this member is the leader. It
// returns when ctx is done and its last proposals have finished.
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

// propose proposes d and passes the outcome to Proposed. If there is not enough disk space to delete the keys of all
// expired leases, it splits them in half and proposes each half separately, so that one large lease does not keep the
// others alive.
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

// Decision is a lease command that the leader must propose, together with the Work that it carries out.
type Decision struct {
	Work    Work
	Command command.Command
}

// Decisions returns the commands that this member must propose now if it is the leader, and the maximum delay before
// the next call. It is not a pure query: the lessor hands out each decision only once, so the caller must propose it,
// on this member. Decisions also starts and stops the lease timers when the leadership changes.
func (m *Manager) Decisions() (all []Decision, next time.Duration) {
	leaderTerm := m.log.LeaderTerm()
	m.mu.Lock()
	now, lessor := m.clock.Now(), m.mu.lessor
	if lessor.term != 0 && lessor.term != leaderTerm {
		lessor.EndTerm()
		m.notifyLocked()
	}

	// Start the timers only once an entry of this leader's term has been applied. Until then, grants, revocations and
	// checkpoints of the previous leader could still be waiting for the applier, and the lessor would answer from
	// outdated leases.
	if lessor.term != leaderTerm && m.mu.appliedTerm == leaderTerm {
		lessor.BeginTerm(leaderTerm, now)
		m.notifyLocked()
	}

	lessor.SetFrozen(m.store.Frozen(), now)
	work, at := lessor.Work(now)
	applied := m.mu.appliedIndex
	m.mu.Unlock()

	// The lessor treats a gap of more than an election timeout between two calls as a pause of the process, and extends
	// leases. Calling it at half that interval keeps an idle leader from appearing paused.
	return decisions(work, applied), min(max(at-now, 0), m.timeouts.Election/2)
}

// Proposed reports the outcome of proposing d. If d definitely had no effect, the lessor will decide again.
//
// A decision that timed out is not proposed again. The leader has appended it to its own log, so it will be applied
// unless the term ends, in which case the next leader decides. If a timeout counted as a failure, the lease could be
// renewed again, and the entry would then revoke a lease whose holder was just promised a full TTL.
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

// decisions converts w into commands. seen is the index of the newest applied entry that w is based on.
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

// MinTTL returns the minimum TTL of a lease in seconds, which is 1.5 election timeouts, as in etcd.
func (m *Manager) MinTTL() int64 { return int64(math.Ceil(1.5 * m.timeouts.Election.Seconds())) }

// Renew renews the given leases, with a single ReadIndex round for all of them. It returns the TTL of each lease in
// seconds, or 0 if the lease does not exist or is non-renewable. It works in two passes:
//
//  1. RenewAhead renews every lease for which the store's lag cannot matter. Usually that is all of them.
//  2. For the rest, Renew waits until the store has caught up, and then calls RenewConfirmed.
//
// On error, it returns the results for a prefix of ids. The error is outcome.ErrNotLeader, kv.ErrCorruptAlarm,
// outcome.ErrUnknown after a timeout, or an error from Log.Barrier or ctx.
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

	// A frozen cluster rejects writes, for example because it was migrated to a new cluster. In the new cluster the
	// lease expires, and its lock goes to the next client. If the old cluster kept confirming renewals, a client that
	// is still connected to it would believe that it holds the lock too.
	if m.store.Frozen() {
		return nil, kv.ErrCorruptAlarm
	}

	// Extend all leases before waiting for the store on behalf of any of them. The timers keep running while the store
	// is busy, so a large deletion could otherwise expire a lease that was renewed in time.
	ttls = make([]int64, len(ids))
	for i, id := range ids {
		ttls[i] = m.RenewAhead(id)
	}
	firstUndecided := slices.Index(ttls, 0)
	if firstUndecided < 0 {
		return ttls, nil
	}

	// A 0 is not final yet: the lease's grant may be committed but not applied. A client that receives 0 gives up its
	// lease.
	if err := m.log.Barrier(ctx); err != nil {
		return ttls[:firstUndecided], err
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

// RenewAhead renews a lease without waiting for the store to catch up. The request must have arrived before a
// successful Log.ConfirmLeader. It returns the TTL in seconds, or 0 if the result depends on unapplied entries, in
// which case the caller must use RenewConfirmed.
func (m *Manager) RenewAhead(id int64) int64 {
	// Check the log first, and the lessor second. In the other order, a revocation could be applied between the two
	// steps, and neither step would see it.
	//
	// RenewConfirmed is called without its barrier here. That is safe for a lease that exists and that no unapplied
	// entry revokes. Every other result is discarded.
	revoking := m.log.MayRevoke(id)
	ttl, _, err := m.RenewConfirmed(id)
	if revoking || err != nil {
		return 0
	}
	return ttl
}

// RenewConfirmed renews a lease for a request that arrived before a successful Log.Barrier. It returns the errors of
// Lessor.Renew. changed is closed when a retry may get a different result.
func (m *Manager) RenewConfirmed(id int64) (ttl int64, changed <-chan struct{}, err error) {
	changed, err = m.query(func(le *Lessor, now time.Duration) (err error) {
		ttl, err = le.Renew(id, now)
		return err
	})
	return ttl, changed, err
}

// TimeLeft returns a lease's granted and remaining TTL in seconds. It returns kv.ErrLeaseNotFound, or the errors of
// Renew other than kv.ErrCorruptAlarm.
func (m *Manager) TimeLeft(ctx context.Context, id int64) (granted, left int64, err error) {
	err = m.asLeader(ctx, func() (<-chan struct{}, error) {
		return m.query(func(le *Lessor, now time.Duration) (err error) {
			granted, left, err = le.TimeLeft(id, now)
			return err
		})
	})
	return granted, left, err
}

// HasShorterTTL reports whether any of the leases exists and has a granted TTL shorter than the given duration. It
// works on any member.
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

// LeaseCount returns the number of leases. It works on any member.
func (m *Manager) LeaseCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.mu.lessor.leases)
}

// SortByExpiry sorts ids by expiry time, in whole seconds. Only the leader knows these times, so on other members it
// leaves the order unchanged.
func (m *Manager) SortByExpiry(ids []int64) {
	type timed struct{ id, left int64 }
	all := make([]timed, len(ids))
	_, err := m.query(func(le *Lessor, now time.Duration) error {
		for i, id := range ids {
			_, left, _ := le.TimeLeft(id, now) // 0 for a lease that was deleted meanwhile
			all[i] = timed{id, left}
		}
		return nil
	})
	if err != nil {
		return
	}

	slices.SortStableFunc(all, func(a, b timed) int { return cmp.Compare(a.left, b.left) })
	for i, l := range all {
		ids[i] = l.id
	}
}

// asLeader runs query after a ReadIndex round has confirmed this member's leadership and the store has caught up.
func (m *Manager) asLeader(ctx context.Context, query func() (changed <-chan struct{}, err error)) error {
	if m.log.LeaderTerm() == 0 {
		return outcome.ErrNotLeader
	}

	if err := m.log.Barrier(ctx); err != nil {
		return err
	}
	return m.awaitAnswer(ctx, query)
}

// awaitAnswer retries query until its result is final, or the request times out. A result is not final in two cases: an
// expiry or a checkpoint of the lease is in flight, or this member has won an election but its lessor has not begun the
// term yet.
func (m *Manager) awaitAnswer(ctx context.Context, query func() (changed <-chan struct{}, err error)) error {
	var timeout <-chan time.Time // nil until the first retry, which few requests need
	for {
		changed, err := query()
		inFlight := errors.Is(err, ErrExpiring) || errors.Is(err, ErrPending)
		termIsBeginning := errors.Is(err, outcome.ErrNotLeader) && m.log.LeaderTerm() != 0
		if !inFlight && !termIsBeginning {
			return err
		}

		if timeout == nil {
			timeout = m.clock.After(m.timeouts.Request)
		}

		// Wake Run, which begins the term and proposes the work that the answer depends on.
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

// query runs its argument on the lessor, under the lock. It returns outcome.ErrNotLeader instead unless this member is
// the leader and the lessor has begun the current term. changed is closed when a retry could get a different result.
func (m *Manager) query(query func(*Lessor, time.Duration) error) (changed <-chan struct{}, err error) {
	term := m.log.LeaderTerm()
	m.mu.Lock()
	defer m.mu.Unlock()
	if term == 0 || term != m.mu.lessor.term {
		return m.mu.changed, outcome.ErrNotLeader
	}
	return m.mu.changed, query(m.mu.lessor, m.clock.Now())
}
