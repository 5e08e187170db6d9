package forwarding

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
)

// This file forwards lease renewals from a follower to the leader. Each client stream has its own stream to the leader.
// Many clients open a new stream for each renewal, and opening a stream to the leader costs more than the renewal. When
// a client's stream ends, its stream to the leader therefore stays open briefly for the same caller's next stream.

const (
	// maxKeptStreams is how many streams to the leader stay open between renewals. Beyond that, a stream is opened for
	// each batch and closed afterwards. The limit is needed because all forwarded requests share one connection, on
	// which the leader may allow as few as 900 streams.
	maxKeptStreams = 512
	// idleStreamTimeout is how long a stream to the leader stays open without a client. It takes the leader's memory.
	idleStreamTimeout = time.Second
)

// leaderStreams holds a member's keep-alive streams to the leader.
type leaderStreams struct {
	open atomic.Int64 // including the idle streams

	mu   sync.Mutex
	idle []*leaderStream // the most recently used stream is last
}

// leaderStream is a keep-alive stream to the leader.
type leaderStream struct {
	conn *grpc.ClientConn
	// caller is the user on whose behalf the stream was opened. The leader checks this user's permissions for every
	// renewal, so no other user may use the stream.
	caller auth.Caller
	ctx    context.Context // outlives the client's stream
	cancel context.CancelFunc
	stream pb.Lease_LeaseKeepAliveClient // nil before the first renewal
	expiry *time.Timer                   // nil until the stream is idle for the first time
}

// take returns an idle stream on conn for the caller in ctx, or else a new stream.
func (p *leaderStreams) take(ctx context.Context, conn *grpc.ClientConn) *leaderStream {
	caller := intercept.CallerOf(ctx)
	if l := p.removeIdle(func(l *leaderStream) bool { return l.conn == conn && l.caller == caller }); l != nil {
		return l
	}

	// Keep only the metadata of ctx, which identifies the caller. Its other values belong to the client's stream.
	forwarded, _ := metadata.FromOutgoingContext(ctx)
	l := &leaderStream{conn: conn, caller: caller}
	l.ctx, l.cancel = context.WithCancel(metadata.NewOutgoingContext(context.Background(), forwarded))
	p.open.Add(1)
	return l
}

// removeIdle removes and returns the most recently used idle stream that matches, or nil if there is none.
func (p *leaderStreams) removeIdle(matches func(*leaderStream) bool) *leaderStream {
	p.mu.Lock()
	defer p.mu.Unlock()

	for i, l := range slices.Backward(p.idle) {
		if matches(l) {
			p.idle = slices.Delete(p.idle, i, i+1)
			return l
		}
	}
	return nil
}

// keep makes a stream idle. The stream must have no unanswered requests.
func (p *leaderStreams) keep(l *leaderStream) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.idle = append(p.idle, l)
	if l.expiry != nil {
		l.expiry.Reset(idleStreamTimeout)
		return
	}
	l.expiry = time.AfterFunc(idleStreamTimeout, func() {
		p.closeIdle(func(other *leaderStream) bool { return other == l })
	})
}

func (p *leaderStreams) closeIdle(matches func(*leaderStream) bool) {
	for l := p.removeIdle(matches); l != nil; l = p.removeIdle(matches) {
		p.close(l)
	}
}

func (p *leaderStreams) close(l *leaderStream) {
	l.cancel()
	p.open.Add(-1)
}

// Forwarder forwards the renewals of one client stream.
type Forwarder struct {
	streams *leaderStreams
	current *leaderStream // nil before the first renewal, and after an error
}

// NewForwarder returns a forwarder for a new client stream.
func (l *Leader) NewForwarder() *Forwarder { return &Forwarder{streams: &l.renewals} }

// Renew renews leases on the leader, and returns their TTLs. If ctx ends first, the stream to the leader is canceled.
func (f *Forwarder) Renew(ctx context.Context, conn *grpc.ClientConn, ids []int64) ([]int64, error) {
	if f.current != nil && f.current.conn != conn { // the leader has changed
		f.discard()
	}
	if f.current == nil {
		f.current = f.streams.take(ctx, conn)
	}

	stop := context.AfterFunc(ctx, f.current.cancel)
	ttls, err := f.current.exchange(ids)
	canceled := !stop()

	if err != nil && !canceled {
		// The idle streams on this connection have probably ended too, and each would cost a retry.
		f.streams.closeIdle(func(l *leaderStream) bool { return l.conn == conn })
	}
	if err != nil || canceled || f.streams.open.Load() > maxKeptStreams {
		f.discard()
	}
	return ttls, err
}

func (f *Forwarder) discard() {
	f.streams.close(f.current)
	f.current = nil
}

// Close must be called when the client's stream has ended.
func (f *Forwarder) Close() {
	if f.current != nil {
		f.streams.keep(f.current)
	}
}

// exchange sends a renewal for each lease, and returns the TTLs in the leader's responses.
func (l *leaderStream) exchange(ids []int64) (ttls []int64, err error) {
	if l.stream == nil {
		if l.stream, err = pb.NewLeaseClient(l.conn).LeaseKeepAlive(l.ctx); err != nil {
			return nil, err
		}
	}

	// A failed Send ends the stream, and Recv then returns the reason.
	send := func() {
		for _, id := range ids {
			if l.stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) != nil {
				return
			}
		}
	}

	// Send a batch while receiving, because the leader stops reading requests while its responses are unread.
	var sending sync.WaitGroup
	if len(ids) == 1 {
		send()
	} else {
		sending.Go(send)
	}

	for range ids {
		response, err := l.stream.Recv()
		if err != nil {
			sending.Wait()
			return ttls, err
		}
		ttls = append(ttls, response.GetTTL())
	}

	sending.Wait()
	return ttls, nil
}
