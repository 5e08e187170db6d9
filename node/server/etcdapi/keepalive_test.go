package etcdapi

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/etcdapi/forwarding"
	"raftsman.dev/node/server/etcdapi/forwarding/forwardingtest"
	"raftsman.dev/node/server/etcdapi/wire"
)

// fakeFollower is a fake member that knows only the leader's address.
type fakeFollower struct {
	Services
	*forwardingtest.Follower
}

func newFakeFollower(address string) *fakeFollower {
	return &fakeFollower{Follower: forwardingtest.NewFollower(address)}
}

func (f *fakeFollower) Serving() error      { return nil }
func (f *fakeFollower) Header() wire.Header { return wire.Header{} }

func (f *fakeFollower) Renew(context.Context, []int64) ([]int64, error) {
	return nil, outcome.ErrNotLeader
}

func (f *fakeFollower) TimeLeft(context.Context, int64) (int64, int64, error) {
	return 0, 0, outcome.ErrNotLeader
}

// fakeLeaseLeader is a leader that reports a TTL of 7 s for every lease.
type fakeLeaseLeader struct{ pb.UnimplementedLeaseServer }

func (fakeLeaseLeader) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	for {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := stream.Send(&pb.LeaseKeepAliveResponse{ID: r.ID, TTL: 7}); err != nil {
			return err
		}
	}
}

func (fakeLeaseLeader) timeToLive(_ context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	return &pb.LeaseTimeToLiveResponse{ID: id, TTL: 7}, nil
}

// TestLeaseRequestsLeaveHungLeader checks that a forwarded lease request moves to the next leader as soon as that
// leader is known, even on a keep-alive stream that is already in use. It also checks that a request is retried if its
// connection is closed, as happens when the TLS mode changes.
func TestLeaseRequestsLeaveHungLeader(t *testing.T) {
	t.Parallel()

	// Nothing ever accepts from this listener, so connections to it succeed but get no response.
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()

	good, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterLeaseServer(server, fakeLeaseLeader{})
	forwarding.RegisterTimeToLive(server, newFakeFollower(""), fakeLeaseLeader{}.timeToLive)
	go func() { _ = server.Serve(good) }()
	defer server.Stop()
	address := good.Addr().String()

	f := newFakeFollower(address)
	l := forwarding.NewLeader(f)
	defer l.Close()
	s := &leaseServer{services: Services{Member: f, Leases: f, Auth: authDisabled()}, leader: l}
	toLeader := l.NewForwarder()
	defer toLeader.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	for name, request := range map[string]func() (int64, error){
		"LeaseKeepAlive": func() (int64, error) {
			ttls, err := s.renewOrForward(ctx, toLeader, []int64{1})
			if err != nil {
				return 0, err
			}
			return ttls[0], nil
		},
		"LeaseTimeToLive": func() (int64, error) {
			r, err := s.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1})
			return r.GetTTL(), err
		},
	} {
		for what, before := range map[string]string{
			"old leader hangs":         hung.Addr().String(),
			"old leader not listening": "127.0.0.1:1",
		} {
			// Establish a connection, and for keep-alives a stream, to the working leader.
			f.SetLeader(address)
			if ttl, err := request(); ttl != 7 || err != nil {
				t.Fatalf("%s returns the TTL %d (error %v), want 7", name, ttl, err)
			}

			// Close that connection. The next request must reconnect.
			(*f.Dialed.Load()).Close()
			if ttl, err := request(); ttl != 7 || err != nil {
				t.Fatalf("%s after the connection was closed = %d, %v; want TTL 7", name, ttl, err)
			}

			// Send a request to the broken leader, and announce the working leader a little later. The request must
			// follow long before it would time out.
			f.SetLeader(before)
			time.AfterFunc(150*time.Millisecond, func() { f.SetLeader(address) })
			began := time.Now()
			limit := f.RequestTimeout() / 2
			if ttl, err := request(); ttl != 7 || err != nil {
				t.Errorf("%s after a leader change (%s) = %d, %v; want TTL 7", name, what, ttl, err)
			}
			if took := time.Since(began); took > limit {
				t.Errorf("%s after a leader change (%s) took %v, want at most %v", name, what, took, limit)
			}
		}
	}
}

// deposedLeader is a leader that is deposed during a ReadIndex round, which then never completes.
type deposedLeader struct{ *fakeFollower }

func (d deposedLeader) Renew(ctx context.Context, _ []int64) ([]int64, error) {
	d.SetLeader("127.0.0.1:1")
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestDeposedLeaderAbandonsItsRound checks that a deposed leader fails a renewal immediately, so that the renewal can
// be forwarded even if the Raft connections are stalled.
func TestDeposedLeaderAbandonsItsRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := deposedLeader{newFakeFollower("")}
		s := &leaseServer{services: Services{Member: d, Leases: d, Auth: authDisabled()}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()

		if _, err := s.renew(ctx, []int64{1}); !errors.Is(err, outcome.ErrNotLeader) {
			t.Errorf("renew: error = %v, want %v", err, outcome.ErrNotLeader)
		}
	})
}
