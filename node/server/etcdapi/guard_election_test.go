package etcdapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestRequestWaitsForElection: a request that requires a leader survives a short election. It fails after the grace
// period if there is no leader by then, and at once if the leader has been missing for long.
func TestRequestWaitsForElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(electionGrace / 5)
		g := NewGuard(func(context.Context) error { return nil }, func() bool { return time.Now().After(elected) })
		if !g.awaitLeader(t.Context()) {
			t.Error("a request failed during a short election")
		}

		elected = elected.Add(time.Hour)
		for _, want := range []time.Duration{electionGrace, electionGrace, 0} {
			began := time.Now()
			if g.awaitLeader(t.Context()) || time.Since(began) != want {
				t.Errorf("without a leader, a request ended after %v, want a failure after %v", time.Since(began), want)
			}
			g.CheckLeader()
		}
	})
}
