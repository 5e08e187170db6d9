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
// The inputs are, in order: the health verdict, the error with which the member rejects requests, whether it has caught
// up, and the time in the current state. A period is one second, and a learner stays in Starting for three periods.
func TestTransitions(t *testing.T) {
	const caughtUp, catchingUp = true, false
	learner := outcome.ErrLearner

	for name, c := range map[string]struct {
		from   State
		inputs stateInputs
		want   State
	}{
		"a long catch-up":        {Starting, stateInputs{othersServe, nil, catchingUp, time.Hour}, Starting},
		"a cluster that forms":   {Starting, stateInputs{healthy, outcome.ErrNotOpen, caughtUp, time.Hour}, Starting},
		"a voter has caught up":  {Starting, stateInputs{healthy, nil, caughtUp, 0}, Serving},
		"a new learner":          {Starting, stateInputs{healthy, learner, caughtUp, time.Second}, Starting},
		"a learner that stays":   {Starting, stateInputs{healthy, learner, caughtUp, 3 * time.Second}, Serving},
		"all are slow":           {Serving, stateInputs{allAreSlow, nil, caughtUp, time.Hour}, Serving},
		"a state that differs":   {Serving, stateInputs{allAreSlow, outcome.ErrDiverged, caughtUp, 0}, Away},
		"the contact is lost":    {Serving, stateInputs{noContact, nil, caughtUp, time.Hour}, Away},
		"clients are moving":     {Away, stateInputs{noContact, nil, caughtUp, drainTime}, Away},
		"clients have moved":     {Away, stateInputs{noContact, nil, caughtUp, closingTime}, CutOff},
		"others still serve":     {Away, stateInputs{othersServe, nil, caughtUp, time.Hour}, Away},
		"still no contact":       {CutOff, stateInputs{noContact, nil, caughtUp, 0}, CutOff},
		"the contact returns":    {CutOff, stateInputs{othersServe, nil, caughtUp, 0}, Away},
		"the partition has gone": {CutOff, stateInputs{healthy, nil, caughtUp, 0}, Serving},
	} {
		if got := c.from.next(c.inputs, time.Second); got != c.want {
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
		// Again, now that GOAWAY has had time to arrive.
		{diverged, voter{verdict: othersServe, serving: outcome.ErrDiverged}},
	}

	// These two kinds of client are known to reopen their streams, so their watches may be ended early.
	goClient := metadata.Pairs(rpctypes.MetadataClientAPIVersionKey, "3.7")
	requiresLeader := metadata.Pairs(rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)

	for _, c := range []struct {
		method string
		client metadata.MD
		want   string
	}{
		{pb.KV_Put_FullMethodName, nil, slowDisk},
		{pb.Watch_Watch_FullMethodName, goClient, slowDisk},
		{pb.Watch_Watch_FullMethodName, requiresLeader, slowDisk},
		{pb.Watch_Watch_FullMethodName, nil, diverged},
		{pb.Lease_LeaseTimeToLive_FullMethodName, nil, cutOff},
		{pb.Lease_LeaseKeepAlive_FullMethodName, goClient, diverged}, // its handler may end it sooner
		{pb.Lease_LeaseKeepAlive_FullMethodName, nil, diverged},
		{v3lockpb.Lock_Lock_FullMethodName, goClient, diverged},
		{v3electionpb.Election_Campaign_FullMethodName, requiresLeader, diverged},
		{v3electionpb.Election_Observe_FullMethodName, goClient, diverged},
		{pb.Maintenance_Snapshot_FullMethodName, goClient, never},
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
			if got != c.want {
				t.Errorf("%s with metadata %v was ended by %s, want %s", c.method, c.client, got, c.want)
			}

			// New calls during a partition are rejected, except for snapshots, which need only the local store, and
			// watches of clients that might not retry. The channel of a rejected call already holds its error.
			*member = voter{verdict: noContact}
			g.Update()
			isPlainWatch := c.method == pb.Watch_Watch_FullMethodName && c.client == nil
			wantRejected := c.want != never && !isPlainWatch
			if rejected := len(beginCall(ctx, g, c.method)) > 0; rejected != wantRejected {
				t.Errorf("new call of %s during a partition: rejected = %v, want %v", c.method, rejected, wantRejected)
			}

			// Once the member has recovered, new calls run again.
			*member = voter{verdict: healthy}
			g.Update()
			if len(beginCall(ctx, g, c.method)) > 0 {
				t.Errorf("new call of %s was ended after the member recovered, want it to keep running", c.method)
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
