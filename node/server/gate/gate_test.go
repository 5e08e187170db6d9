package gate

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/health"
)

var (
	healthy     = &health.Verdict{ReachesLeader: true}
	allAreSlow  = &health.Verdict{Unhealthy: &admin.Unhealthy{}}
	noContact   = &health.Verdict{Unhealthy: &admin.Unhealthy{SendsClientsAway: true}}
	othersServe = &health.Verdict{Unhealthy: noContact.Unhealthy, OthersServe: true, ReachesLeader: true}
)

func TestTransitions(t *testing.T) {
	for name, c := range map[string]struct {
		from  State
		facts facts
		want  State
	}{
		"a long catch-up":        {Starting, facts{othersServe, nil, false, time.Hour}, Starting},
		"a cluster that forms":   {Starting, facts{healthy, outcome.ErrNotOpen, true, time.Hour}, Starting},
		"a voter has caught up":  {Starting, facts{healthy, nil, true, 0}, Serving},
		"a new learner":          {Starting, facts{healthy, outcome.ErrLearner, true, time.Second}, Starting},
		"a learner that stays":   {Starting, facts{healthy, outcome.ErrLearner, true, 3 * time.Second}, Serving},
		"all are slow":           {Serving, facts{allAreSlow, nil, true, time.Hour}, Serving},
		"a state that differs":   {Serving, facts{allAreSlow, outcome.ErrDiverged, true, 0}, Away},
		"the contact is lost":    {Serving, facts{noContact, nil, true, time.Hour}, Away},
		"clients are moving":     {Away, facts{noContact, nil, true, drainTime}, Away},
		"clients have moved":     {Away, facts{noContact, nil, true, minAwayTime}, CutOff},
		"others still serve":     {Away, facts{othersServe, nil, true, time.Hour}, Away},
		"still no contact":       {CutOff, facts{noContact, nil, true, 0}, CutOff},
		"the contact returns":    {CutOff, facts{othersServe, nil, true, 0}, Away},
		"the partition has gone": {CutOff, facts{healthy, nil, true, 0}, Serving},
	} {
		if got := c.from.next(c.facts, time.Second); got != c.want {
			t.Errorf("%s: state %d follows state %d, want %d", name, got, c.from, c.want)
		}
	}
}

// voter is a member that has caught up.
type voter struct{ verdict *health.Verdict }

func (v *voter) Verdict() *health.Verdict { return v.verdict }
func (*voter) Period() time.Duration      { return time.Second }
func (*voter) Serving() error             { return nil }
func (*voter) Stopping() <-chan struct{}  { return nil }

func (*voter) CaughtUp() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

// TestOnlyCallsWithUnmetNeedsEnd: a lock is not lost because the disk of its member is slow, and a snapshot is never
// interrupted. A write that has begun must not get the error after which a client repeats it.
func TestOnlyCallsWithUnmetNeedsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		member := &voter{healthy}
		g := New(Config{Member: member, Enter: func(State) {}, Finish: func(err error) error { return err }})
		g.Start(t.Context())

		begin := func(method string) chan error {
			ended := make(chan error, 1)
			go func() {
				ended <- g.serve(t.Context(), needsOf(method, nil), func(ctx context.Context) error {
					<-ctx.Done()
					return ctx.Err()
				})
			}()
			synctest.Wait()
			return ended
		}
		check := func(v *health.Verdict) {
			<-time.After(time.Second)
			member.verdict = v
			g.Update()
			synctest.Wait()
		}

		write := begin(pb.KV_Put_FullMethodName)
		renewals := begin(pb.Lease_LeaseKeepAlive_FullMethodName)
		snapshot := begin(pb.Maintenance_Snapshot_FullMethodName)

		check(othersServe)
		if len(write) > 0 {
			t.Fatal("a call has ended before its client can have received GOAWAY")
		}

		check(othersServe)
		if err := <-write; !errors.Is(err, outcome.ErrUseOtherMember) || len(renewals) > 0 {
			t.Fatalf("the write ends with %v, and %d streams of renewals have ended", err, len(renewals))
		}

		check(noContact)
		if len(renewals) == 0 || len(snapshot) > 0 {
			t.Fatalf("without a leader, %d streams of renewals and %d snapshots end", len(renewals), len(snapshot))
		}

		check(healthy)
		if len(begin(pb.KV_Put_FullMethodName)) > 0 {
			t.Fatal("a call ends although the member serves again")
		}
	})
}
