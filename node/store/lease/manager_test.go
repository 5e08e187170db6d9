package lease

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/funcr"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/kv"
)

var errApplierLags = errors.New("the applier lags")

// laggingLeader is a fake log and clock for a leader whose store has stopped applying entries. One of the unapplied
// entries revokes lease 2.
type laggingLeader struct {
	Log
	term       uint64
	confirmErr error
	now        time.Duration
}

func (l *laggingLeader) LeaderTerm() uint64                  { return l.term }
func (l *laggingLeader) ConfirmLeader(context.Context) error { return l.confirmErr }
func (l *laggingLeader) Barrier(context.Context) error       { return errApplierLags }
func (l *laggingLeader) MayRevoke(id int64) bool             { return id == 2 }

// newLeadingManager returns a manager that leads in term 1, with two leases: lease 1 has a TTL of 10 s, and lease 2 has
// 20 s. The election timeout is 1 s, and the request timeout 5 s.
//
// The tests drive the manager manually. Decisions returns the expiries and checkpoints that are due, and Proposed
// reports the result of proposing one of them.
func newLeadingManager(t *testing.T) (*Manager, *laggingLeader) {
	store, err := kv.Open(t.TempDir(), kv.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })

	l := &laggingLeader{term: 1}
	clock := Clock{Now: func() time.Duration { return l.now }, After: time.After}
	m, err := NewManager(l, store, Timeouts{Election: time.Second, Request: 5 * time.Second}, clock, logr.Discard())
	if err != nil {
		t.Fatal(err)
	}

	granted := []kv.LeaseChange{{Lease: kv.Lease{ID: 1, TTL: 10}}, {Lease: kv.Lease{ID: 2, TTL: 20}}}
	if err := m.Applied(kv.Changes{Index: 1, Term: 1, Leases: granted}); err != nil {
		t.Fatal(err)
	}
	m.Decisions() // begins the term
	return m, l
}

// A lease can be renewed while the store lags behind the log. A renewal waits for the store only if an unapplied entry
// may revoke the lease (lease 2) or grant it (lease 3).
func TestRenewalsDoNotWaitForTheApplier(t *testing.T) {
	m, _ := newLeadingManager(t)

	// Renew lease 1 together with each lease. Lease 1 gets its TTL of 10 s even if the other lease has to wait, which
	// the fake log turns into errApplierLags.
	for second, want := range map[int64]error{1: nil, 2: errApplierLags, 3: errApplierLags} {
		answered := []int64{10}
		if want == nil {
			answered = append(answered, 10)
		}

		ttls, err := m.Renew(t.Context(), []int64{1, second})
		if !errors.Is(err, want) || !slices.Equal(ttls, answered) {
			t.Errorf("Renew(1, %d) = %v, %v; want %v, %v", second, ttls, err, answered, want)
		}
	}
}

// The manager's own timeout must be reported as outcome.ErrUnknown, which followers and clients retry. They would
// mistake context.DeadlineExceeded for their own deadline.
func TestWaitForCheckpointTimesOut(t *testing.T) {
	for deadline, want := range map[time.Duration]error{
		time.Minute: outcome.ErrUnknown,
		time.Second: context.DeadlineExceeded,
	} {
		synctest.Test(t, func(t *testing.T) {
			m, _ := newLeadingManager(t)
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()

			pending := func() (<-chan struct{}, error) { return nil, ErrPending }
			if err := m.awaitAnswer(ctx, pending); !errors.Is(err, want) {
				t.Errorf("with a deadline of %v: %v, want %v", deadline, err, want)
			}
		})
	}
}

// A partitioned leader still believes that it leads. It must not confirm a renewal, which its successor would not know
// of.
func TestRenewalNeedsAQuorum(t *testing.T) {
	m, l := newLeadingManager(t)
	l.confirmErr = outcome.ErrLeaderChanged

	if ttls, err := m.Renew(t.Context(), []int64{1}); len(ttls) > 0 || !errors.Is(err, l.confirmErr) {
		t.Errorf("Renew = %v, %v; want no TTLs and %v", ttls, err, l.confirmErr)
	}
}

// The leader of term 2 may have revoked the lease. A member that leads again in term 3 knows that only once it has
// applied an entry of its own.
func TestRenewalsWaitForEarlierTerms(t *testing.T) {
	m, l := newLeadingManager(t)
	// RenewAhead returns 0 if it cannot confirm the renewal yet.
	expect := func(when string, want int64) {
		t.Helper()
		if ttl := m.RenewAhead(1); ttl != want {
			t.Errorf("%s: renewed for %d s, want %d", when, ttl, want)
		}
	}

	l.term = 3
	expect("right after the election", 0)

	m.Decisions()
	expect("before an entry of the term is applied", 0)

	if err := m.Applied(kv.Changes{Index: 3, Term: 3}); err != nil {
		t.Fatal(err)
	}
	m.Decisions()
	expect("after an entry of the term is applied", 10)
}

// An expiry that timed out may still be committed, so the lease can be renewed only after a definite rejection.
func TestRenewalAfterFailedExpiry(t *testing.T) {
	for failure, want := range map[error]error{outcome.ErrBusy: nil, outcome.ErrUnknown: ErrExpiring} {
		m, l := newLeadingManager(t)

		var decided []Decision
		for len(decided) == 0 && l.now < time.Minute {
			l.now += time.Second / 2
			decided, _ = m.Decisions()
		}
		if len(decided) != 1 {
			t.Fatalf("decided %v, want the expiry of lease 1", decided)
		}

		// A renewal of the expiring lease has to wait. A definite rejection of the expiry must wake it.
		_, changed, _ := m.RenewConfirmed(1)
		m.Proposed(decided[0], failure)
		select {
		case <-changed:
		default:
			if want == nil {
				t.Errorf("after %q: a waiting renewal is not woken", failure)
			}
		}

		if _, _, err := m.RenewConfirmed(1); !errors.Is(err, want) {
			t.Errorf("RenewConfirmed after %q: error = %v, want %v", failure, err, want)
		}
	}
}

// rejectFor calls the manager as Run does for the duration d, and fails all its proposals. It returns the number of
// proposals.
func rejectFor(m *Manager, l *laggingLeader, d time.Duration, failure error) (proposals int) {
	for end := l.now + d; l.now < end; {
		decided, wait := m.Decisions()
		for _, decision := range decided {
			m.Proposed(decision, failure)
			proposals++
			wait = 0
		}
		l.now += max(wait, time.Millisecond)
	}
	return proposals
}

// Whatever the reason for a rejected expiry, it is retried once per election timeout, and logged only once.
func TestRejectedExpiryIsRetriedAndLogged(t *testing.T) {
	for _, failure := range []error{outcome.ErrNoSpace, outcome.ErrBusy, &outcome.DeletionError{}, kv.ErrCorrupt} {
		m, l := newLeadingManager(t)
		lines := 0
		m.logger = funcr.New(func(_, _ string) { lines++ }, funcr.Options{})

		// Lease 1 expires at 11 s: after its TTL, and one election timeout for the new leader. That leaves 5 s.
		if n := rejectFor(m, l, 16*time.Second, failure); n != 5 || lines != 1 {
			t.Errorf("%v: %d proposals and %d log lines in 5 s, want 5 and 1", failure, n, lines)
		}
	}
}

// A checkpoint saves a lease's remaining TTL in the log, every 5 minutes. A rejected checkpoint is not retried. The
// exception is the reset of a checkpoint, for which a renewal waits: it is retried once per election timeout (1 s).
func TestRejectedCheckpoints(t *testing.T) {
	// Replace leases 1 and 2 with lease 3, which lasts an hour and already has a checkpoint.
	m, l := newLeadingManager(t)
	long := kv.LeaseChange{Lease: kv.Lease{ID: 3, TTL: 3600, RemainingTTL: 3300}}
	if err := m.Applied(kv.Changes{Index: 2, Term: 1, Leases: append(revoke(1, 2), long)}); err != nil {
		t.Fatal(err)
	}

	if n := rejectFor(m, l, 11*time.Minute, outcome.ErrNoSpace); n != 2 {
		t.Errorf("%d checkpoints in 11 minutes, want 2", n)
	}

	if _, _, err := m.RenewConfirmed(3); !errors.Is(err, ErrPending) {
		t.Fatalf("RenewConfirmed after a checkpoint: error = %v, want ErrPending", err)
	}
	if n := rejectFor(m, l, 5*time.Second, outcome.ErrBusy); n != 5 {
		t.Errorf("%d resets in 5 s, want 5", n)
	}
}
