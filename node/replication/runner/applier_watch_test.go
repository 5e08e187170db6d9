package runner

import (
	"context"
	"testing"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// The status has two durations for the applier. Busy is how long its current iteration has been running, and Stalled is
// the last part of that in which the store has written nothing. A hanging applier is reported as stalled, a store write
// counts as progress, and an idle applier is not busy.
func TestStuckApplierIsReported(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	hang, release := context.WithCancel(ctx)
	defer release()

	// The applier hangs while it applies the first put, which creates revision 2.
	r := newRunnerWith(t, func(c kv.Changes) {
		if c.Revision == 2 {
			<-hang.Done()
		}
	})

	await := func(what string, condition func(*Status) bool) {
		t.Helper()
		if s, err := r.AwaitStatus(ctx, condition); err != nil {
			t.Fatalf("wait for %q: %v; the applier is %+v", what, err, s.Applier)
		}
	}

	if err := r.Bootstrap(ctx, raft.Member{ID: r.Status().Self, Name: "a", PeerAddress: "a:1"}); err != nil {
		t.Fatal(err)
	}
	await("an election", (*Status).Leads)
	go func() { _, _ = r.Propose(ctx, put("k")) }()

	const long = 100 * time.Millisecond
	await("a stall", func(s *Status) bool {
		return r.disk.Store.Revision() == 2 && s.Applier.Stalled > long && !s.Applier.Replaying
	})

	// A flush restarts Stalled, but not Busy.
	if err := r.disk.Store.Flush(); err != nil {
		t.Fatal(err)
	}
	await("progress within the iteration", func(s *Status) bool { return s.Applier.Busy-s.Applier.Stalled > long })

	release()
	await("the end of the iteration", func(s *Status) bool { return s.Applier == ApplierStatus{} })
}
