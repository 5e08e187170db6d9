package membership

import (
	"context"
	"errors"
	"testing"
	"time"

	"raftsman.dev/node/disk/datadir"
)

func TestBootstrapIsRepeatableForOneCluster(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := startService(t, "a")

	must(t, s.Bootstrap(ctx, 7))
	must(t, s.Bootstrap(ctx, 7))
	if err := s.Bootstrap(ctx, 8); !errors.Is(err, datadir.ErrForeign) {
		t.Errorf("the bootstrap of another cluster: %v", err)
	}

	if inMemory, onDisk := s.Local.Cluster(), s.Local.dir.Identity().Cluster; inMemory != 7 || onDisk != 7 {
		t.Errorf("the member belongs to cluster %v, and its directory to %v", inMemory, onDisk)
	}
}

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
	if ctx.Err() != nil || s.logged("no cluster yet") {
		t.Errorf("the wait ended with %v, or the member asks for a cluster", ctx.Err())
	}
}
