package runner

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
)

// awaitInBackground calls AwaitStatus on a new goroutine, and returns once the condition has been checked for the first
// time.
func awaitInBackground(ctx context.Context, r *Runner, condition func(*Status) bool) <-chan error {
	checked := make(chan struct{})
	reportCheck := sync.OnceFunc(func() { close(checked) })
	result := make(chan error, 1)

	go func() {
		_, err := r.AwaitStatus(ctx, func(now *Status) bool {
			defer reportCheck()
			return condition(now)
		})
		result <- err
	}()

	<-checked
	return result
}

func bootstrap(ctx context.Context, t *testing.T, r *Runner) {
	t.Helper()
	if err := r.Bootstrap(ctx, raft.Member{ID: r.Status().Self, Name: "a", PeerAddress: "a:1"}); err != nil {
		t.Fatal(err)
	}
}

// AwaitStatus returns when its condition becomes true, here because the member becomes the leader.
func TestAwaitStatusWakesAtAChange(t *testing.T) {
	r := newRunner(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	leads := awaitInBackground(ctx, r, (*Status).Leads)
	bootstrap(ctx, t, r)
	if err := <-leads; err != nil {
		t.Errorf("AwaitStatus error = %v, want nil", err)
	}
	if role := r.Status().Role; role != raft.RoleLeader {
		t.Errorf("role after AwaitStatus = %v, want leader", role)
	}
}

// The member is never bootstrapped, so it never leads. Only the context or Stop can end the wait.
func TestAwaitStatusEndsWithTheContextAndAtStop(t *testing.T) {
	r := newRunner(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	early, cancelEarly := context.WithCancel(ctx)

	canceled := awaitInBackground(early, r, (*Status).Leads)
	stopped := awaitInBackground(ctx, r, (*Status).Leads)
	cancelEarly()
	if err := <-canceled; !errors.Is(err, context.Canceled) {
		t.Errorf("AwaitStatus with a canceled context: error = %v, want context.Canceled", err)
	}
	r.Stop()
	if err := <-stopped; !errors.Is(err, outcome.ErrStopped) {
		t.Errorf("AwaitStatus after Stop: error = %v, want ErrStopped", err)
	}
}

// Purging a long history takes many iterations of an idle applier. They do not change the status, but AwaitPurged must
// still wake up.
func TestAwaitPurged(t *testing.T) {
	r := newRunner(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	bootstrap(ctx, t, r)
	if _, err := r.AwaitStatus(ctx, (*Status).Leads); err != nil {
		t.Fatal(err)
	}

	// Write 100 versions of 100 keys, and compact them. That is many times what the applier purges in one iteration.
	var puts command.Command
	for key := range byte(100) {
		puts.Txn.Success = append(puts.Txn.Success, put(string('0'+rune(key))).Txn.Success...)
	}
	for range 100 {
		if _, err := r.Propose(ctx, puts); err != nil {
			t.Fatal(err)
		}
	}
	newest := r.disk.Store.Revision()
	compact := command.Command{Compact: &command.Compaction{Revision: newest}}
	if _, err := r.Propose(ctx, compact); err != nil {
		t.Fatal(err)
	}
	if got := r.disk.Store.Compacted(); got != newest {
		t.Fatalf("compacted revision = %d, want %d", got, newest)
	}

	if err := r.AwaitPurged(ctx); err != nil {
		t.Errorf("AwaitPurged error = %v, want nil", err)
	}
	if !r.disk.Store.Purged() {
		t.Error("Purged = false after AwaitPurged, want true")
	}
}
