package intercept

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/server/health"
)

// TestRoundsOfDisconnections: they are repeated only while others are known to serve.
func TestRoundsOfDisconnections(t *testing.T) {
	away := &admin.Unhealthy{SendsClientsAway: true}
	for name, c := range map[string]struct {
		verdict health.Verdict
		seconds []int
	}{
		"others serve": {health.Verdict{Unhealthy: away, OthersServe: true}, []int{0, 4, 8, 16, 32, 64, 124, 184}},
		"no contact":   {health.Verdict{Unhealthy: away}, []int{0}},
		"all are slow": {health.Verdict{Unhealthy: &admin.Unhealthy{}}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := NewRedirector("a", nil)
			tick := time.Tick(time.Second)
			var rounds []int
			for second := range 200 {
				r.Update(&c.verdict)
				if r.mu.lastRound.Equal(time.Now()) {
					rounds = append(rounds, second)
				}
				<-tick
			}

			if !slices.Equal(rounds, c.seconds) {
				t.Errorf("%s: rounds after %v s, want %v", name, rounds, c.seconds)
			}
		})
	}
}

// TestRenewalsNeedOnlyLeader: a lock must not be lost because the disk or the store of its member is slow.
func TestRenewalsNeedOnlyLeader(t *testing.T) {
	renewals := needsOf(pb.Lease_LeaseKeepAlive_FullMethodName, nil)
	if !renewals.metBy(&health.Verdict{ReachesLeader: true}) || renewals.metBy(&health.Verdict{}) {
		t.Error("renewals must be served exactly while the member reaches its leader")
	}
}
