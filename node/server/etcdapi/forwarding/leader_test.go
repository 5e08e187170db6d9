package forwarding

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/etcdapi/forwarding/forwardingtest"
	"raftsman.dev/node/server/intercept"
)

// These tests cover ServeOrForward, with which a follower passes a request to the leader. It first calls the function
// local, and calls remote on a connection to the leader if local returns ErrNotLeader. A "repeatable" request, such as
// a lease renewal, is safe to send twice. It is retried at the next leader, and it stays with the last known leader
// while no leader is known.
//
// The follower is a fake whose view of the leader the test sets. Tests that need real connections run gRPC servers as
// leaders. The others use addresses such as 127.0.0.1:1, where nothing listens, only to identify a leader.

type follower = forwardingtest.Follower

// fakeLeader is a gRPC server that responds to MemberPromote with its own name. It signals each request on arrived, and
// then waits for release before it responds.
type fakeLeader struct {
	pb.UnimplementedClusterServer
	name     string
	arrived  chan struct{}
	release  chan struct{}
	accepts  atomic.Int64 // number of accepted connections
	requests atomic.Int64
}

// countingListener is a listener that counts the accepted connections.
type countingListener struct {
	net.Listener
	n *atomic.Int64
}

func (c countingListener) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err == nil {
		c.n.Add(1)
	}
	return conn, err
}

func (l *fakeLeader) MemberPromote(ctx context.Context, _ *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	l.requests.Add(1)
	l.arrived <- struct{}{}
	select {
	case <-l.release:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return &pb.MemberPromoteResponse{Members: []*pb.Member{{Name: l.name}}}, nil
}

func newFakeLeader(t *testing.T, name string) (*fakeLeader, string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	s := grpc.NewServer()
	lead := &fakeLeader{name: name, arrived: make(chan struct{}, 100), release: make(chan struct{})}
	pb.RegisterClusterServer(s, lead)
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.Serve(countingListener{l, &lead.accepts}) })
	t.Cleanup(func() { s.Stop(); wg.Wait() })
	return lead, l.Addr().String()
}

// promote forwards a MemberPromote request, and returns the name of the leader that responded.
func promote(ctx context.Context, l *Leader) (string, error) {
	local := func() (*pb.MemberPromoteResponse, error) { return nil, outcome.ErrNotLeader }
	r, err := ServeOrForward(ctx, l, NotRepeatable, local,
		RemoteCall(&pb.MemberPromoteRequest{}, pb.NewClusterClient, pb.ClusterClient.MemberPromote))
	if err != nil {
		return "", err
	}
	return r.Members[0].Name, nil
}

// TestForwardingFollowsLeader checks that requests to one leader share a connection, that a pending change fails with
// "leader changed" when the leader changes, and that requests wait while no leader is known. Leader a answers only when
// the test releases a request, and leader b answers immediately.
func TestForwardingFollowsLeader(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	a, addressA := newFakeLeader(t, "a")
	b, addressB := newFakeLeader(t, "b")
	f := forwardingtest.NewFollower(addressA)
	l := &Leader{member: f}
	defer l.Close()
	close(b.release)

	type answer struct {
		name string
		err  error
	}

	// Send ten requests to leader a, and let it answer nine.
	responses := make(chan answer, 10)
	for range 10 {
		go func() {
			name, err := promote(ctx, l)
			responses <- answer{name, err}
		}()
	}
	for range 10 {
		<-a.arrived
	}
	for range 9 {
		a.release <- struct{}{}
		if got := <-responses; got.name != "a" || got.err != nil {
			t.Fatalf("the response comes from %q (error %v), want a", got.name, got.err)
		}
	}
	if n, m := a.accepts.Load(), a.requests.Load(); n != 1 || m != 10 {
		t.Fatalf("the leader got %d connections and %d requests, want 1 and 10", n, m)
	}

	// The leader changes, so the outcome of the tenth request is unknown.
	f.SetLeader(addressB)
	if got := <-responses; !errors.Is(got.err, rpctypes.ErrGRPCLeaderChanged) {
		t.Fatalf("pending request at the old leader = %q, %v; want ErrGRPCLeaderChanged", got.name, got.err)
	}
	if name, err := promote(ctx, l); name != "b" || err != nil {
		t.Fatalf("the response comes from %q (error %v), want the new leader b", name, err)
	}

	// Without a leader, a request waits until a leader is known.
	f.SetLeader("")
	go func() {
		name, err := promote(ctx, l)
		responses <- answer{name, err}
	}()
	select {
	case got := <-responses:
		t.Fatalf("request without a leader returned %v, want it to wait", got)
	case <-time.After(2 * leaderRetryInterval):
	}
	f.SetLeader(addressB)
	if got := <-responses; got.name != "b" || got.err != nil {
		t.Fatalf("once a leader is known, the response comes from %q (error %v), want b", got.name, got.err)
	}
}

// TestWorkingConnectionIsNotPruned checks that a working connection to a former leader is kept even though Raft has no
// connection to that member, and is reused when the member becomes the leader again.
func TestWorkingConnectionIsNotPruned(t *testing.T) {
	a, addressA := newFakeLeader(t, "a")
	b, addressB := newFakeLeader(t, "b")
	close(a.release)
	close(b.release)

	f := forwardingtest.NewFollower("")
	l := &Leader{member: f}
	defer l.Close()

	for _, address := range []string{addressA, addressB, addressA} {
		f.SetLeader(address)
		if _, err := promote(t.Context(), l); err != nil {
			t.Fatal(err)
		}
	}
	if n := a.accepts.Load(); n != 1 {
		t.Errorf("the first leader has accepted %d connections, want 1", n)
	}
}

// TestForwardingEnds checks the three cases in which a request is not forwarded or stops waiting for the leader.
func TestForwardingEnds(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	a, address := newFakeLeader(t, "a")

	f := forwardingtest.NewFollower(address)
	l := &Leader{member: f}

	// A request that came from another member is not forwarded again.
	_, memberInfo, _ := intercept.MemberCredentials().ServerHandshake(nil)
	forwarded := peer.NewContext(ctx, &peer.Peer{AuthInfo: memberInfo})
	if _, err := promote(forwarded, l); !errors.Is(err, rpctypes.ErrGRPCNotLeader) {
		t.Fatalf("already forwarded request: error = %v, want ErrGRPCNotLeader", err)
	}

	// A forwarded request ends when its client cancels it.
	canceled, cancelRequest := context.WithCancel(ctx)
	response := make(chan error, 1)
	go func() {
		_, err := promote(canceled, l)
		response <- err
	}()
	<-a.arrived
	cancelRequest()
	if err := <-response; status.Code(err) != codes.Canceled {
		t.Fatalf("canceled request: error = %v, want code Canceled", err)
	}

	// close ends pending requests and rejects new requests. Calling it twice is harmless.
	go func() {
		_, err := promote(ctx, l)
		response <- err
	}()
	<-a.arrived
	l.Close()
	l.Close()
	if err := <-response; status.Code(err) != codes.Unavailable {
		t.Fatalf("request pending during close: error = %v, want code Unavailable", err)
	}

	if _, err := promote(ctx, l); !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Fatalf("request after close: error = %v, want ErrGRPCStopped", err)
	}
}

// TestLeaderConnReconnects checks that a follower soon reconnects to an unreachable leader that comes back at the same
// address.
func TestLeaderConnReconnects(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	address := listener.Addr().String()
	listener.Close()
	l := &Leader{member: forwardingtest.NewFollower(address)}
	defer l.Close()

	if _, err := promote(ctx, l); status.Code(err) != codes.Unavailable {
		t.Fatalf("request to an unreachable leader: error = %v, want code Unavailable", err)
	}
	if listener, err = net.Listen("tcp", address); err != nil {
		t.Skip("another process has taken the port: ", err)
	}

	s := grpc.NewServer()
	lead := &fakeLeader{name: "back", arrived: make(chan struct{}, 1000), release: make(chan struct{})}
	close(lead.release)
	pb.RegisterClusterServer(s, lead)
	go func() { _ = s.Serve(listener) }()
	defer s.Stop()

	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()

	for {
		name, err := promote(ctx, l)
		if name == "back" {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("request after the leader came back: error = %v, want nil", err)
		}
	}
}

// TestRequestAtFormerLeaderTimesOut checks that the client gets a timeout instead of "not leader", which is meant only
// for the forwarding member.
func TestRequestAtFormerLeaderTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Leader{member: forwardingtest.NewFollower("127.0.0.1:1")}
		defer l.Close()

		local := func() (any, error) { return nil, outcome.ErrNotLeader }
		remote := func(context.Context, *grpc.ClientConn) (any, error) { return nil, rpctypes.ErrGRPCNotLeader }
		_, err := ServeOrForward(t.Context(), l, Repeatable, local, remote)
		if !errors.Is(err, rpctypes.ErrGRPCTimeout) {
			t.Errorf("ServeOrForward: error = %v, want ErrGRPCTimeout", err)
		}
	})
}

// TestStoppingMemberAwaitsNoLeader checks that a request does not wait for a leader on a stopping member. A removed or
// isolated member never learns of another leader, so a keep-alive that waited there could cost the client its lease.
func TestStoppingMemberAwaitsNoLeader(t *testing.T) {
	f := forwardingtest.NewFollower("")
	f.Stop = make(chan struct{})
	close(f.Stop)

	local := func() (*pb.LeaseTimeToLiveResponse, error) { return nil, outcome.ErrNotLeader }
	remote := RemoteCall(&pb.LeaseTimeToLiveRequest{}, pb.NewLeaseClient, pb.LeaseClient.LeaseTimeToLive)
	_, err := ServeOrForward(t.Context(), &Leader{member: f}, Repeatable, local, remote)
	if !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("ServeOrForward: error = %v, want ErrGRPCStopped", err)
	}
}

// TestLateHeartbeatsKeepTheConnection lets a follower forget its leader and then hear from the same leader again. The
// follower must forward renewals throughout, over the same connection.
func TestLateHeartbeatsKeepTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := forwardingtest.NewFollower("")
		l := &Leader{member: f}
		defer l.Close()

		used := map[*grpc.ClientConn]bool{}
		local := func() (any, error) { return nil, outcome.ErrNotLeader }
		remote := func(_ context.Context, conn *grpc.ClientConn) (any, error) {
			used[conn] = true
			return "renewed", nil
		}

		for _, leader := range []string{"127.0.0.1:1", "", "127.0.0.1:1"} {
			f.SetLeader(leader)
			if _, err := ServeOrForward(t.Context(), l, Repeatable, local, remote); err != nil {
				t.Errorf("with leader %q: error = %v, want nil", leader, err)
			}
		}
		if len(used) != 1 {
			t.Errorf("the requests used %d connections, want 1", len(used))
		}
	})
}

// TestRenewalWaitsAtLastLeader lets a follower forget its leader while a forwarded renewal is pending there. The event
// that happens one second later determines how long the renewal keeps waiting.
func TestRenewalWaitsAtLastLeader(t *testing.T) {
	const clientTimeout = time.Minute
	win := func(f *follower) {
		f.IsLeader.Store(true)
		f.SetLeader("")
	}

	for name, c := range map[string]struct {
		event func(*follower)
		want  time.Duration
	}{
		// The renewal stays with the same leader, so only the client's own timeout ends it.
		"the leader returns":   {func(f *follower) { f.SetLeader("127.0.0.1:1") }, clientTimeout},
		"another member leads": {func(f *follower) { f.SetLeader("127.0.0.1:2") }, time.Second},
		"this member leads":    {win, time.Second},
		"this member stops":    {func(f *follower) { close(f.Stop) }, time.Second},
		"no member leads":      {func(*follower) {}, forwardingtest.RequestTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := forwardingtest.NewFollower("127.0.0.1:1")
			f.Stop = make(chan struct{})
			l := &Leader{member: f}
			defer l.Close()

			ctx, cancel := context.WithTimeout(t.Context(), clientTimeout)
			defer cancel()

			began := time.Now()
			local := func() (time.Duration, error) { return 0, outcome.ErrNotLeader }
			// remote stands for a leader that never answers. It returns how long the renewal was allowed to wait.
			remote := func(ctx context.Context, _ *grpc.ClientConn) (time.Duration, error) {
				f.SetLeader("")
				time.AfterFunc(time.Second, func() { c.event(f) })
				<-ctx.Done()
				return time.Since(began), nil
			}

			if waited, err := ServeOrForward(ctx, l, Repeatable, local, remote); waited != c.want || err != nil {
				t.Errorf("%s: the renewal waited %v (error %v), want %v", name, waited, err, c.want)
			}
		})
	}
}
