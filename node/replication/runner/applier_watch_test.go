package runner

import (
	"context"
	"testing"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// The status reports a hanging applier as stalled, counts a store write as progress, and shows an idle applier as not
// busy.
func TestStuckApplierIsReported(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	hang, release := context.WithCancel(ctx)
	defer release()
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

	if err := r.disk.Store.Flush(); err != nil {
		t.Fatal(err)
	}
	await("progress within the iteration", func(s *Status) bool { return s.Applier.Busy-s.Applier.Stalled > long })

	release()
	await("the end of the iteration", func(s *Status) bool { return s.Applier == ApplierStatus{} })
}
