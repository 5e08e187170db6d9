//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/api/admin"
)

// The limits of every member in the soak test, and the load of greedy clients on each.
const (
	soakMemory   = 256 << 20
	soakFiles    = 512
	soakIdle     = 400    // idle connections to the client port, which accepts 224
	soakOther    = 60     // idle connections to each of the other ports, which accept 16 or 32
	soakUnread   = 500    // requests on a connection whose client reads no response
	soakLeases   = 10_000 // in total
	soakRenewer  = 40     // streams that renew them
	soakTTL      = 30     // seconds
	soakValue    = 1 << 20
	soakValues   = 20
	soakBaseline = 10 * time.Second // maximum duration of the measurement without greedy clients
	soakPause    = 5 * time.Second  // before a greedy client that was disconnected or rejected tries again
)

// greedyClients gives every member little memory and few file descriptors. Greedy clients send requests without reading
// the responses, open idle connections, run transactions with very large responses, and hold many leases. No member may
// exit, other clients must keep at least half of their rate, and no lease may expire early.
//
// Greedy clients take as many resources as they can get, but pause before they try again. Clients that reconnect in a
// tight loop would use up the CPU that they share with the members, and the test would measure the machine.
func greedyClients(t *testing.T) {
	g := newGroup(t, "--enable-pprof")
	for _, m := range g.members {
		m.limitMemory(soakMemory)
		m.files = soakFiles
	}
	g.start(g.members...)
	g.ready(g.members...)
	c := g.dial()
	for i := range soakValues {
		g.until("a large value is stored", func(ctx context.Context) error {
			_, err := c.Put(ctx, fmt.Sprintf("greedy/%02d", i), strings.Repeat("v", soakValue))
			return err
		})
	}

	r := g.load()
	baseline := r.rate(min(*asked.soak/4, soakBaseline))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := &soak{g: g, ctx: ctx}
	s.leases(c.Client)
	for _, m := range g.members {
		s.greedy(m)
	}
	busy := r.rate(*asked.soak)
	cancel()
	s.clients.Wait()

	for _, m := range g.members {
		if state, gone := m.Crashed(); gone {
			t.Errorf("%s exited: %s", m.Name, state)
		}
	}
	if busy < baseline/2 {
		t.Errorf("%.0f writes per second with greedy clients, %.0f before", busy, baseline)
	}
	if s.early.Load() > 0 || s.renewals.Load() < soakLeases {
		t.Errorf("%d leases expired early; %d renewals, want %d or more", s.early.Load(), s.renewals.Load(), soakLeases)
	}
	r.stop()
	g.equal()
	say("torture: %v with greedy clients: %.0f writes per second, %.0f before; %d renewals of %d leases; "+
		"%d unread connections, %d idle ones, %d large transactions",
		*asked.soak, busy, baseline, s.renewals.Load(), soakLeases, s.unread.Load(), s.idle.Load(), s.large.Load())
}

// rate returns the number of acknowledged writes per second during d.
func (r running) rate(d time.Duration) float64 {
	before, began := r.Stats().Acks, time.Now()
	r.g.pause(d)
	return float64(r.Stats().Acks-before) / time.Since(began).Seconds()
}

// soak is the state of the greedy clients, which run until ctx ends.
type soak struct {
	g       *group
	ctx     context.Context
	clients sync.WaitGroup

	renewals, early, unread, idle, large atomic.Int64
}

// repeat runs a client repeatedly until the soak ends, with a pause after each run.
func (s *soak) repeat(do func()) {
	s.clients.Go(func() {
		for s.ctx.Err() == nil {
			do()
			pause(s.ctx, soakPause)
		}
	})
}

// greedy starts greedy clients of every kind on a member.
func (s *soak) greedy(m *member) {
	all := &pb.RangeRequest{Key: []byte("greedy/"), RangeEnd: []byte("greedy0")}
	events := &pb.WatchCreateRequest{Key: all.Key, RangeEnd: all.RangeEnd, StartRevision: 1}
	for method, request := range map[string]proto.Message{
		pb.KV_Range_FullMethodName:       &pb.RangeRequest{Key: []byte("greedy/00")},
		pb.KV_RangeStream_FullMethodName: all,
		pb.Watch_Watch_FullMethodName: &pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: events},
		},
	} {
		s.repeat(func() { s.readNothing(m, method, request) })
	}

	for address, connections := range map[string]int{
		m.Client:  soakIdle,
		m.Peer:    soakOther,
		m.Metrics: soakOther,
		m.Admin:   soakOther,
	} {
		for range connections {
			s.repeat(func() { s.stayIdle(address) })
		}
	}

	txn := &pb.TxnRequest{
		Success: []*pb.RequestOp{
			{
				Request: &pb.RequestOp_RequestPut{
					RequestPut: &pb.PutRequest{Key: []byte("greedy/" + m.Name), Value: make([]byte, soakValue)},
				},
			},
		},
	}

	for range 60 {
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: all}})
	}

	s.repeat(func() { s.sendLargeTxn(m, txn) })
}

// readNothing sends requests without reading the responses, until the member closes the connection.
func (s *soak) readNothing(m *member, method string, request proto.Message) {
	c, err := grpc.NewClient(m.Client, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithStaticStreamWindowSize(1<<16), grpc.WithStaticConnWindowSize(1<<16))
	if err != nil {
		s.g.t.Error(err)
		return
	}
	defer c.Close()

	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()

	for range soakUnread {
		stream, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
		if err != nil || stream.SendMsg(request) != nil {
			return
		}
		if method != pb.Watch_Watch_FullMethodName {
			_ = stream.CloseSend() // always returns nil
		}
	}

	s.unread.Add(1)
	c.WaitForStateChange(ctx, connectivity.Ready)
}

// stayIdle opens an idle connection, until the member closes it.
func (s *soak) stayIdle(address string) {
	c, err := (&net.Dialer{Timeout: waitLimit}).DialContext(s.ctx, "tcp", address)
	if err != nil {
		return
	}
	defer context.AfterFunc(s.ctx, func() { _ = c.Close() })()
	defer c.Close()
	s.idle.Add(1)
	_, _ = c.Read(make([]byte, 1))
}

// sendLargeTxn sends a transaction with a large value and a far larger response.
func (s *soak) sendLargeTxn(m *member, txn *pb.TxnRequest) {
	c, err := grpc.NewClient(m.Client, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		s.g.t.Error(err)
		return
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.ctx, waitLimit)
	defer cancel()
	_, _ = pb.NewKVClient(c).Txn(ctx, txn) // most are rejected
	s.large.Add(1)
}

// leases grants the leases and renews them three times per TTL, through the followers.
func (s *soak) leases(c *clientv3.Client) {
	s.g.t.Helper()
	followers := s.followers()
	var granted sync.WaitGroup
	for i := range soakRenewer {
		granted.Add(1)
		s.clients.Go(func() {
			own := make(map[clientv3.LeaseID]time.Time, soakLeases/soakRenewer)
			for len(own) < soakLeases/soakRenewer && s.ctx.Err() == nil {
				sent := time.Now()
				if l, err := c.Grant(s.ctx, soakTTL); err == nil {
					own[l.ID] = sent.Add(soakTTL * time.Second)
				}
			}

			granted.Done()
			for s.ctx.Err() == nil {
				s.renew(followers[i%len(followers)], own)
				pause(s.ctx, time.Second)
			}
		})
	}

	granted.Wait()
}

// followers returns the members that are not the leader at the moment.
func (s *soak) followers() (all []*member) {
	s.g.t.Helper()
	s.g.until("a member leads", func(ctx context.Context) error {
		all = nil
		for _, m := range s.g.members {
			status, err := m.status(ctx, admin.StatusOptions{})
			if err != nil {
				return err
			}
			if status.Role != "leader" {
				all = append(all, m)
			}
		}

		if len(all) != size-1 {
			return fmt.Errorf("%d followers", len(all))
		}
		return nil
	})
	return all
}

// renew renews leases on one stream until that ends. own maps each lease to the time until which a member has confirmed
// it.
func (s *soak) renew(m *member, own map[clientv3.LeaseID]time.Time) {
	c, err := grpc.NewClient(m.Client, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		s.g.t.Error(err)
		return
	}
	defer c.Close()

	stream, err := pb.NewLeaseClient(c).LeaseKeepAlive(s.ctx)
	for err == nil {
		next := time.Now().Add(soakTTL * time.Second / 3)
		for id, until := range own {
			sent := time.Now()
			if err = stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
				break
			}

			var r *pb.LeaseKeepAliveResponse
			if r, err = stream.Recv(); err != nil {
				break
			}

			s.renewals.Add(1)
			if r.TTL > 0 {
				own[id] = sent.Add(time.Duration(r.TTL) * time.Second)
				continue
			}
			if time.Now().Before(until) {
				s.early.Add(1)
			}

			delete(own, id)
		}

		if len(own) == 0 {
			err = errors.New("no lease is left")
		}

		pause(s.ctx, time.Until(next))
	}
}
