package intercept

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// TestRequestWaitsForElection checks that a request that requires a leader survives a short election. Without a leader
// it fails after the grace period, or immediately if the leader has been missing for a long time.
func TestRequestWaitsForElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The leader becomes known when the context election ends.
		election, cancel := context.WithTimeout(t.Context(), electionGrace/5)
		defer cancel()

		g := NewGuard(func() (bool, <-chan struct{}) { return election.Err() != nil, election.Done() })
		if !g.awaitLeader(t.Context()) {
			t.Error("awaitLeader during a short election = false, want true")
		}

		// From here on, no leader is ever elected. Requests wait until two periodic checks have found no leader, which
		// proves that a whole election timeout has passed.
		election = t.Context()
		for _, want := range []time.Duration{electionGrace, electionGrace, 0} {
			began := time.Now()
			if g.awaitLeader(t.Context()) {
				t.Error("awaitLeader without a leader = true, want false")
			}
			if got := time.Since(began); got != want {
				t.Errorf("awaitLeader without a leader took %v, want %v", got, want)
			}
			g.CheckLeader()
		}
	})
}

// TestShortLeadershipEndsOutage checks that failed leader checks from one outage do not count towards the next outage,
// even if no check saw the leader in between.
func TestShortLeadershipEndsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changed := make(chan struct{})
		g := NewGuard(func() (bool, <-chan struct{}) { return false, changed })
		// The guard cancels this context to end the open streams. The first outage stops one check short of that.
		streams := g.leaderLost
		for range missedLimit - 1 {
			g.CheckLeader()
		}

		close(changed) // a leader was elected, and then exited
		changed = make(chan struct{})

		// In the second outage, a request must wait for the election again instead of failing immediately.
		began := time.Now()
		g.awaitLeader(t.Context())
		if waited := time.Since(began); waited != electionGrace {
			t.Errorf("a request waited %v for the second election, want %v", waited, electionGrace)
		}

		g.CheckLeader()
		if streams.Err() != nil {
			t.Error("the first check of the second outage ended the streams, want them to stay open")
		}
	})
}

// TestStreamReportsLostLeader checks that a stream ends with "no leader" even if its handler returns only the context's
// error.
func TestStreamReportsLostLeader(t *testing.T) {
	hasLeader := true
	g := NewGuard(func() (bool, <-chan struct{}) { return hasLeader, nil })
	required := metadata.Pairs(rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
	stream := contextStream{ctx: metadata.NewIncomingContext(t.Context(), required)}

	err := g.Stream(nil, stream, &grpc.StreamServerInfo{}, func(_ any, s grpc.ServerStream) error {
		hasLeader = false
		for range missedLimit {
			g.CheckLeader()
		}

		<-s.Context().Done()
		return s.Context().Err()
	})
	if !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("Stream: error = %v, want ErrGRPCNoLeader", err)
	}
}
