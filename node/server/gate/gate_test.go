package gate

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
	"raftsman.dev/node/server/health"
)

// The health verdicts that the tests use. An unhealthy member keeps its clients if all members are slow. It sends them
// away (makes them fail over) if it has no contact with the other members, or if those serve better.
var (
	healthy     = &health.Verdict{ReachesLeader: true}
	allAreSlow  = &health.Verdict{Unhealthy: &admin.Unhealthy{}}
	noContact   = &health.Verdict{Unhealthy: &admin.Unhealthy{SendsClientsAway: true}}
	othersServe = &health.Verdict{Unhealthy: noContact.Unhealthy, OthersServe: true, ReachesLeader: true}
)

// TestTransitions checks the state machine of the gate, which decides whether the member accepts clients. A member is
// Starting until it has caught up, and then Serving. In the state Away it makes its clients fail over. If it has no
// contact with the other members, it moves on to CutOff after closingTime, which is longer than drainTime.
//
// Of the inputs, serving is the error with which the member rejects requests, and lasted is the time in the current
// state.
func TestTransitions(t *testing.T) {
	const period = time.Second

	for name, c := range map[string]struct {
		from   State
		inputs stateInputs
		want   State
	}{
		"a member waits until it has caught up, however long that takes": {
			from:   Starting,
			inputs: stateInputs{verdict: othersServe, caughtUp: false, lasted: time.Hour},
			want:   Starting,
		},
		"a member waits until its cluster is open": {
			from:   Starting,
			inputs: stateInputs{verdict: healthy, serving: outcome.ErrNotOpen, caughtUp: true, lasted: time.Hour},
			want:   Starting,
		},
		"a voter serves as soon as it has caught up": {
			from:   Starting,
			inputs: stateInputs{verdict: healthy, caughtUp: true},
			want:   Serving,
		},
		"a learner waits for its promotion": {
			from:   Starting,
			inputs: stateInputs{verdict: healthy, serving: outcome.ErrLearner, caughtUp: true, lasted: period},
			want:   Starting,
		},
		"a learner that is not promoted serves after three periods": {
			from:   Starting,
			inputs: stateInputs{verdict: healthy, serving: outcome.ErrLearner, caughtUp: true, lasted: 3 * period},
			want:   Serving,
		},
		"a slow member keeps its clients if all members are slow": {
			from:   Serving,
			inputs: stateInputs{verdict: allAreSlow, caughtUp: true, lasted: time.Hour},
			want:   Serving,
		},
		"a diverged member sends its clients away even if all members are slow": {
			from:   Serving,
			inputs: stateInputs{verdict: allAreSlow, serving: outcome.ErrDiverged, caughtUp: true},
			want:   Away,
		},
		"a member that loses contact sends its clients away": {
			from:   Serving,
			inputs: stateInputs{verdict: noContact, caughtUp: true, lasted: time.Hour},
			want:   Away,
		},
		"a member without contact gives its clients time to move": {
			from:   Away,
			inputs: stateInputs{verdict: noContact, caughtUp: true, lasted: drainTime},
			want:   Away,
		},
		"a member without contact is cut off after closingTime": {
			from:   Away,
			inputs: stateInputs{verdict: noContact, caughtUp: true, lasted: closingTime},
			want:   CutOff,
		},
		"a member is never cut off while it knows that others serve": {
			from:   Away,
			inputs: stateInputs{verdict: othersServe, caughtUp: true, lasted: time.Hour},
			want:   Away,
		},
		"a member stays cut off while it has no contact": {
			from:   CutOff,
			inputs: stateInputs{verdict: noContact, caughtUp: true},
			want:   CutOff,
		},
		"a cut-off member sends its clients away once it learns that others serve": {
			from:   CutOff,
			inputs: stateInputs{verdict: othersServe, caughtUp: true},
			want:   Away,
		},
		"a cut-off member serves as soon as it is healthy": {
			from:   CutOff,
			inputs: stateInputs{verdict: healthy, caughtUp: true},
			want:   Serving,
		},
	} {
		if got := c.from.next(c.inputs, period); got != c.want {
			t.Errorf("%s: next state after %d = %d, want %d", name, c.from, got, c.want)
		}
	}
}

// voter is a fake Member that has caught up.
type voter struct {
	verdict *health.Verdict
	serving error
}

func (v *voter) Verdict() *health.Verdict { return v.verdict }
func (*voter) Period() time.Duration      { return time.Second }
func (v *voter) Serving() error           { return v.serving }
func (*voter) Stopping() <-chan struct{}  { return nil }

func (*voter) CaughtUp() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

// startGate returns a gate in the state Serving, and its fake member.
func startGate(t *testing.T) (*Gate, *voter) {
	member := &voter{verdict: healthy}
	g := New(Config{Member: member, Enter: func(State) {}, Finish: func(err error) error { return err }})
	g.Start(t.Context())
	return g, member
}

// TestWhichCallsEnd takes a member through faults of increasing severity, and checks which fault ends each kind of
// running call. The call must end with ErrUseOtherMember, and not with ErrWriteElsewhere, which would make a client
// repeat a write that may have been applied.
func TestWhichCallsEnd(t *testing.T) {
	const (
		slowDisk = "a slow disk"
		cutOff   = "a partition"
		diverged = "a diverged state"
		never    = "no fault"
	)
	faults := []struct {
		name   string
		member voter
	}{
		{"a fault of all members", voter{verdict: allAreSlow}},
		// When the gate first enters Away, it sends GOAWAY but ends no calls. It does that at the next update.
		{"the moment of GOAWAY", voter{verdict: othersServe}},
		{slowDisk, voter{verdict: othersServe}},
		{cutOff, voter{verdict: noContact}},
		{diverged, voter{verdict: othersServe, serving: outcome.ErrDiverged}},
		// The divergence has moved the gate from CutOff back to Away, so calls again end only at the next update.
		{diverged, voter{verdict: othersServe, serving: outcome.ErrDiverged}},
	}

	// These two kinds of client are known to reopen their streams, so their watches may be ended early.
	goClient := metadata.Pairs(rpctypes.MetadataClientAPIVersionKey, "3.7")
	requiresLeader := metadata.Pairs(rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)

	for name, c := range map[string]struct {
		method  string
		client  metadata.MD
		endedBy string
		// startsInPartition is whether a partitioned member still accepts a new call of this kind.
		startsInPartition bool
	}{
		// These calls fail over as soon as another member serves better.
		"put": {
			method:  pb.KV_Put_FullMethodName,
			endedBy: slowDisk,
		},
		"watch of the Go client": {
			method:  pb.Watch_Watch_FullMethodName,
			client:  goClient,
			endedBy: slowDisk,
		},
		"watch that requires a leader": {
			method:  pb.Watch_Watch_FullMethodName,
			client:  requiresLeader,
			endedBy: slowDisk,
		},
		// The leader answers this call, so the member's own disk does not matter.
		"lease TTL request": {
			method:  pb.Lease_LeaseTimeToLive_FullMethodName,
			endedBy: cutOff,
		},
		// Clients may never retry these calls, so they end only when the member rejects all clients.
		"watch of another client": {
			method:            pb.Watch_Watch_FullMethodName,
			endedBy:           diverged,
			startsInPartition: true,
		},
		"lock": {
			method:  v3lockpb.Lock_Lock_FullMethodName,
			client:  goClient,
			endedBy: diverged,
		},
		"campaign": {
			method:  v3electionpb.Election_Campaign_FullMethodName,
			client:  requiresLeader,
			endedBy: diverged,
		},
		"election observer": {
			method:  v3electionpb.Election_Observe_FullMethodName,
			client:  goClient,
			endedBy: diverged,
		},
		"keep-alive of another client": {
			method:  pb.Lease_LeaseKeepAlive_FullMethodName,
			endedBy: diverged,
		},
		// The keep-alive handler may end this stream sooner, because only the handler can tell that a renewal is late.
		"keep-alive of the Go client": {
			method:  pb.Lease_LeaseKeepAlive_FullMethodName,
			client:  goClient,
			endedBy: diverged,
		},
		// A snapshot needs only the local store.
		"snapshot": {
			method:            pb.Maintenance_Snapshot_FullMethodName,
			client:            goClient,
			endedBy:           never,
			startsInPartition: true,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, member := startGate(t)
			ctx := metadata.NewIncomingContext(t.Context(), c.client)
			ended := beginCall(ctx, g, c.method)

			got := never
			for _, fault := range faults {
				<-time.After(time.Second)
				*member = fault.member
				g.Update()
				synctest.Wait()

				if len(ended) > 0 && errors.Is(<-ended, outcome.ErrUseOtherMember) {
					got = fault.name
				}
			}
			if got != c.endedBy {
				t.Errorf("the %s was ended by %s, want %s", name, got, c.endedBy)
			}

			// Start a new call during a partition. The channel of a rejected call already holds its error.
			*member = voter{verdict: noContact}
			g.Update()
			if started := len(beginCall(ctx, g, c.method)) == 0; started != c.startsInPartition {
				t.Errorf("new %s during a partition: started = %v, want %v", name, started, c.startsInPartition)
			}

			// Once the member has recovered, new calls run again.
			*member = voter{verdict: healthy}
			g.Update()
			if len(beginCall(ctx, g, c.method)) > 0 {
				t.Errorf("a new %s was ended after the member recovered, want it to keep running", name)
			}
		})
	}
}

// beginCall starts a call that runs until it is canceled. The returned channel receives the call's error.
func beginCall(ctx context.Context, g *Gate, method string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		ended <- g.serve(ctx, method, nil, func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		})
	}()

	synctest.Wait()
	return ended
}

// TestRoundsOfAway follows a client with a single endpoint through a 30 s fault. In the state Away, the gate handles
// new connections in rounds that grow from minRound to maxRound. In each round, the client's first connection is
// closed. Its second is held until the round ends, and is then asked to reconnect, or is served if the fault is over.
func TestRoundsOfAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, member := startGate(t)
		member.verdict = othersServe
		g.Update()

		began := time.Now()
		time.AfterFunc(30*time.Second, func() {
			member.verdict = healthy
			g.Update()
		})

		for _, round := range []struct {
			end  time.Duration
			want error
		}{
			{2 * time.Second, ErrReconnect},
			{4 * time.Second, ErrReconnect},
			{8 * time.Second, ErrReconnect},
			{16 * time.Second, ErrReconnect},
			{24 * time.Second, ErrReconnect},
			{30 * time.Second, nil},
		} {
			if err := g.AwaitAccept(t.Context()); !errors.Is(err, outcome.ErrUseOtherMember) {
				t.Fatalf("start of the round ending at %v: error = %v, want ErrUseOtherMember", round.end, err)
			}

			<-time.After(time.Second) // gRPC's first reconnect backoff
			err := g.AwaitAccept(t.Context())
			if !errors.Is(err, round.want) {
				t.Fatalf("round ending at %v: error = %v, want %v", round.end, err, round.want)
			}
			if got := time.Since(began); got != round.end {
				t.Fatalf("the round ended at %v, want %v", got, round.end)
			}
		}
	})
}
