package intercept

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
		election, cancel := context.WithTimeout(t.Context(), electionGrace/5)
		defer cancel()

		g := NewGuard(nil, func() (bool, <-chan struct{}) { return election.Err() != nil, election.Done() })
		if !g.awaitLeader(t.Context()) {
			t.Error("a request failed during a short election")
		}

		election = t.Context()
		for _, want := range []time.Duration{electionGrace, electionGrace, 0} {
			began := time.Now()
			if g.awaitLeader(t.Context()) || time.Since(began) != want {
				t.Errorf("without a leader, a request ended after %v, want a failure after %v", time.Since(began), want)
			}
			g.CheckLeader()
		}
	})
}
