package membership

import (
	"context"
	"errors"
	"testing"
	"time"

	"raftsman.dev/node/disk/datadir"
)

// Bootstrap can be repeated for the same cluster ID. It fails for another ID, and the member keeps its cluster.
func TestBootstrapIsRepeatableForOneCluster(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := startService(t, "a")

	must(t, s.Bootstrap(ctx, 7))
	must(t, s.Bootstrap(ctx, 7))
	if err := s.Bootstrap(ctx, 8); !errors.Is(err, datadir.ErrForeign) {
		t.Errorf("Bootstrap of another cluster: error = %v, want ErrForeign", err)
	}

	if got := s.Local.Cluster(); got != 7 {
		t.Errorf("cluster ID in memory = %v, want 7", got)
	}
	if got := s.Local.dir.Identity().Cluster; got != 7 {
		t.Errorf("cluster ID in the data directory = %v, want 7", got)
	}
}

// A member without a cluster waits for the operator, and logs that after five election timeouts. Joining a cluster ends
// the wait without that message. The election timeout is so long that nothing else can end the wait.
func TestJoinEndsTheWaitForACluster(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := startService(t, "a")
	s.ElectionTimeout = time.Hour

	inBackground(t, func(context.Context) {
		if err := s.Local.Join(7); err != nil {
			t.Error(err)
		}
	})
	s.awaitOperator(ctx)
	if ctx.Err() != nil {
		t.Error("awaitOperator ran until the test timed out, want it to return after Join")
	}
	if s.logged("no cluster yet") {
		t.Error("the member logged that it has no cluster, although it has joined one")
	}
}
