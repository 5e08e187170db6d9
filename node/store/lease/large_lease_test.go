package lease

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// fullDiskLog is a fake log that lacks the disk space to revoke lease 3. It records the leases that it revokes.
type fullDiskLog struct {
	Log
	revoked []int64
}

func (l *fullDiskLog) Propose(_ context.Context, c command.Command) (kv.Result, error) {
	if slices.Contains(c.Revoke.Leases, 3) {
		return kv.Result{}, &outcome.DeletionError{}
	}

	l.revoked = append(l.revoked, c.Revoke.Leases...)
	return kv.Result{}, nil
}

// If there is no disk space to delete the keys of one lease, the other leases in the same batch still expire.
func TestLargeLeaseDoesNotBlockExpiry(t *testing.T) {
	store, err := kv.Open(t.TempDir(), kv.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	log := &fullDiskLog{}
	clock := Clock{Now: func() time.Duration { return 0 }, After: time.After}
	m, err := NewManager(log, store, Timeouts{Election: time.Millisecond}, clock, logr.Discard())
	if err != nil {
		t.Fatal(err)
	}

	expired := []int64{1, 2, 3, 4, 5}
	m.propose(t.Context(), Decision{
		Work:    Work{Term: 1, Expired: expired},
		Command: command.Command{Revoke: &command.Revocation{Term: 1, Leases: expired}},
	})

	slices.Sort(log.revoked)
	if want := []int64{1, 2, 4, 5}; !slices.Equal(log.revoked, want) {
		t.Errorf("revoked %v, want %v", log.revoked, want)
	}
}
