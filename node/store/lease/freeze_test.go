package lease

import (
	"errors"
	"testing"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// The CORRUPT alarm freezes the store: it rejects writes and lease expiries until the alarm is cleared. These tests
// check how leases behave across such a freeze.
//
// The Manager's decisions are the commands that the leader should propose: expiries, and checkpoints, which save a
// lease's remaining TTL. decisionAt fails the test unless the next decision comes at exactly the given time, so it is
// the main assertion. RenewAhead renews a lease, and returns its TTL in seconds, or 0 on failure.

// storeLeader is a leader whose manager receives the changes of a real store.
type storeLeader struct {
	laggingLeader
	t       *testing.T
	store   *kv.Store
	manager *Manager
}

// newStoreLeader returns a leader that has granted lease 1 for 10 s, at the time 0.
func newStoreLeader(t *testing.T) *storeLeader {
	l := &storeLeader{laggingLeader: laggingLeader{term: 1, now: -time.Second}, t: t}

	var err error
	l.store, err = kv.Open(t.TempDir(), kv.Options{OnChange: func(c kv.Changes) { l.must(l.manager.Applied(c)) }})
	l.must(err)
	t.Cleanup(func() { _ = l.store.Close() })

	// The term begins a second before the grant, so that the extension after an election does not apply.
	clock := Clock{Now: func() time.Duration { return l.now + time.Second }, After: time.After}
	l.manager, err = NewManager(l, l.store, Timeouts{Election: time.Second}, clock, logr.Discard())
	l.must(err)
	l.must(l.apply(command.Command{Open: true}))
	l.idleUntil(0)

	l.must(l.apply(command.Command{Grant: &kv.Lease{ID: 1, TTL: 10}}))
	return l
}

func (l *storeLeader) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// apply applies c, and returns the error with which the store rejected it, if any.
func (l *storeLeader) apply(c command.Command) error {
	l.t.Helper()
	index := l.store.Applied().Index + 1
	c.ID = command.ID{Origin: 1, Incarnation: 1, Seq: index}
	c.Floor = index

	results, err := l.store.Apply([]kv.Entry{{Index: index, Term: l.term, Command: c.AppendTo(nil)}}, 0, nil)
	l.must(err)
	return results[0].Err
}

func (l *storeLeader) setAlarm(kind command.AlarmType, active bool) {
	l.t.Helper()
	l.must(l.apply(command.Command{Alarm: &command.AlarmChange{Alarm: command.Alarm{Type: kind}, Active: active}}))
}

// idleUntil advances the time to end, calling the manager as Run does. It fails the test if the manager makes a
// decision or asks to be called again without a delay.
func (l *storeLeader) idleUntil(end time.Duration) {
	l.t.Helper()
	for l.now < end {
		decided, wait := l.manager.Decisions()
		if len(decided) > 0 || wait == 0 {
			l.t.Fatalf("at %v: Decisions() = %v, %v; want none and a delay until %v", l.now, decided, wait, end)
		}
		l.now = min(l.now+wait, end)
	}
}

// decisionAt returns the manager's next decision, which must be made at exactly the time at.
func (l *storeLeader) decisionAt(at time.Duration) Decision {
	l.t.Helper()
	l.idleUntil(at)
	decided, _ := l.manager.Decisions()
	if len(decided) != 1 {
		l.t.Fatalf("at %v: decided %v, want one decision", at, decided)
	}
	return decided[0]
}

// A lease of 10 s that is frozen from 3 s to 60 s expires at 67 s. If a renewal that was already under way arrives
// during the freeze, the lease expires at 70 s.
func TestFreezeDoesNotCount(t *testing.T) {
	for renews, expiry := range map[bool]time.Duration{false: 67 * time.Second, true: 70 * time.Second} {
		l := newStoreLeader(t)
		l.idleUntil(3 * time.Second)
		l.setAlarm(command.AlarmCorrupt, true)

		l.idleUntil(30 * time.Second)
		if renews && l.manager.RenewAhead(1) != 10 {
			t.Error("RenewAhead during the freeze failed, want a TTL of 10 s")
		}

		l.idleUntil(60 * time.Second)
		l.setAlarm(command.AlarmCorrupt, false)
		l.must(l.apply(l.decisionAt(expiry).Command))
	}
}

func TestLeasesExpireDuringNoSpace(t *testing.T) {
	l := newStoreLeader(t)
	l.setAlarm(command.AlarmNoSpace, true)
	l.must(l.apply(l.decisionAt(10 * time.Second).Command))
}

// The store rejects an expiry that follows the alarm in the log. The lease must still expire after the freeze, even if
// the proposal has timed out.
func TestFreezeOvertakesExpiry(t *testing.T) {
	l := newStoreLeader(t)
	expiry := l.decisionAt(10 * time.Second)
	l.manager.Proposed(expiry, outcome.ErrUnknown)

	l.setAlarm(command.AlarmCorrupt, true)
	if err := l.apply(expiry.Command); !errors.Is(err, kv.ErrCorruptAlarm) {
		t.Fatalf("applying an expiry to a frozen store: error = %v, want ErrCorruptAlarm", err)
	}

	l.idleUntil(60 * time.Second)
	l.setAlarm(command.AlarmCorrupt, false)
	// A rejected expiry is retried after one election timeout, which starts when the freeze ends.
	l.must(l.apply(l.decisionAt(61 * time.Second).Command))
}

// A renewal from before the freeze may be waiting for the lease's checkpoint to be reset, so a frozen store must still
// apply that reset.
func TestCheckpointIsResetDuringFreeze(t *testing.T) {
	l := newStoreLeader(t)
	l.must(l.apply(command.Command{Checkpoint: &command.Checkpoint{
		Term:         l.term,
		AppliedIndex: l.store.Applied().Index,
		Leases:       []kv.Lease{{ID: 1, RemainingTTL: 5}},
	}}))
	l.setAlarm(command.AlarmCorrupt, true)

	if _, _, err := l.manager.RenewConfirmed(1); !errors.Is(err, ErrPending) {
		t.Fatalf("RenewConfirmed after a checkpoint: error = %v, want ErrPending", err)
	}
	l.must(l.apply(l.decisionAt(0).Command))
	if ttl := l.manager.RenewAhead(1); ttl != 10 {
		t.Errorf("RenewAhead after the reset = %d s, want 10 s", ttl)
	}
}
