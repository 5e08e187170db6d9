package lease

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"raftsman.dev/node/store/kv"
)

var errApplierLags = errors.New("the applier lags")

// laggingLog is the log of a leader whose store applies nothing more. One of the waiting entries revokes lease 2.
type laggingLog struct{ Log }

func (laggingLog) LeaderTerm() uint64                  { return 1 }
func (laggingLog) ConfirmLeader(context.Context) error { return nil }
func (laggingLog) Barrier(context.Context) error       { return errApplierLags }
func (laggingLog) MayRevoke(id int64) bool             { return id == 2 }

// A lease is renewed while the applier lags. Only a lease that may be revoked, or not granted yet, waits for it.
func TestRenewalsDoNotWaitForTheApplier(t *testing.T) {
	store, err := kv.Open(t.TempDir(), kv.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	clock := Clock{Now: func() time.Duration { return 0 }, After: time.After}
	m, err := NewManager(laggingLog{}, store, time.Second, clock)
	if err != nil {
		t.Fatal(err)
	}

	granted := []kv.LeaseChange{{Lease: kv.Lease{ID: 1, TTL: 10}}, {Lease: kv.Lease{ID: 2, TTL: 20}}}
	if err := m.Applied(kv.Changes{Index: 1, Term: 1, Leases: granted}); err != nil {
		t.Fatal(err)
	}
	m.Decisions() // begins the term

	for second, want := range map[int64]error{1: nil, 2: errApplierLags, 3: errApplierLags} {
		answered := []int64{10}
		if want == nil {
			answered = append(answered, 10)
		}

		ttls, err := m.Renew(t.Context(), []int64{1, second})
		if !errors.Is(err, want) || !slices.Equal(ttls, answered) {
			t.Errorf("leases 1 and %d: %v, %v; want %v, %v", second, ttls, err, answered, want)
		}
	}
}
