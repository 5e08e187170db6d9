package membership

import (
	"context"
	"errors"
	"strings"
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

// A peer that does not respond may have a cluster, so nothing is bootstrapped without its answer.
func TestBootstrapWaitsForEveryPeer(t *testing.T) {
	t.Parallel()
	s := startService(t, "a")
	unjoined := startService(t, "b")
	s.Peers = []string{s.Self.PeerAddress, unjoined.Self.PeerAddress, "127.0.0.1:1"}

	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- s.BootstrapAndOpen(ctx) }()
	s.awaitLogged("waiting for a peer before the bootstrap")
	cancel()

	err := <-result
	if err == nil || !strings.Contains(err.Error(), "peer 127.0.0.1:1 does not respond") || s.Local.Cluster() != 0 {
		t.Fatalf("returned %v, and the cluster is %v", err, s.Local.Cluster())
	}

	s.Peers = s.Peers[:2]
	must(t, s.BootstrapAndOpen(testContext(t)))
}

func TestExplainWaiting(t *testing.T) {
	t.Parallel()
	s := startService(t, "a")
	s.ElectionTimeout = time.Millisecond

	for managed, want := range map[bool]string{false: "with --form", true: "waiting for the operator"} {
		s.log.Clear()
		s.Managed = managed
		s.ExplainWaiting(testContext(t))
		if !s.logged(want) {
			t.Errorf("managed %t: %q is not logged", managed, want)
		}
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
	s.ExplainWaiting(ctx)
	if ctx.Err() != nil || s.logged("no cluster yet") {
		t.Errorf("the wait ended with %v, or the member asks for a cluster", ctx.Err())
	}
}
