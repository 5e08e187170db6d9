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

// This file has the streams on which a follower forwards lease requests to the leader. Each client stream for renewals
// has its own stream to the leader, and so has each running request for a TTL. Opening a stream costs more than such a
// request, and many clients open a new stream for each renewal. A stream to the leader therefore stays open briefly for
// the same caller's next request, which saves a fifth of the CPU time.

const (
	// maxKeptStreams is how many streams to the leader stay open between requests. Beyond that, a stream is opened for
	// each batch and closed afterwards. The limit is needed because all forwarded requests share one connection, on
	// which the leader may allow as few as 900 streams.
	maxKeptStreams = 512
	// idleStreamTimeout is how long a stream to the leader stays open without a client. It takes the leader's memory.
	idleStreamTimeout = time.Second
)

// leaderStreams holds a member's streams to the leader.
type leaderStreams struct {
	open atomic.Int64 // including the idle streams

	mu   sync.Mutex
	idle []*leaderStream // the most recently used stream is last
}

// leaderStream is a stream to the leader on which each request gets one response.
type leaderStream struct {
	conn   *grpc.ClientConn
	method string
	// caller is the user on whose behalf the stream was opened. The leader checks this user's permissions for every
	// renewal, so no other user may use the stream.
	caller auth.Caller
	ctx    context.Context // outlives the client's stream
	cancel context.CancelFunc
	stream grpc.ClientStream // nil before the first request
	expiry *time.Timer       // nil until the stream is idle for the first time
}

// take returns an idle stream of the method on conn for the caller in ctx, or else a new stream.
func (p *leaderStreams) take(ctx context.Context, conn *grpc.ClientConn, method string) *leaderStream {
	caller := intercept.CallerOf(ctx)
	matches := func(l *leaderStream) bool { return l.conn == conn && l.method == method && l.caller == caller }
	if l := p.removeIdle(matches); l != nil {
		return l
	}

	// Keep only the metadata of ctx, which identifies the caller. Its other values belong to the client's stream.
	forwarded, _ := metadata.FromOutgoingContext(ctx)
	l := &leaderStream{conn: conn, method: method, caller: caller}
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
func (l *Leader) NewForwarder() *Forwarder { return &Forwarder{streams: &l.streams} }

// Renew renews leases on the leader, and returns their TTLs. If ctx ends first, the stream to the leader is canceled.
func (f *Forwarder) Renew(ctx context.Context, conn *grpc.ClientConn, ids []int64) (ttls []int64, err error) {
	err = f.use(ctx, conn, pb.Lease_LeaseKeepAlive_FullMethodName, func(stream grpc.ClientStream) (err error) {
		ttls, err = exchangeRenewals(stream, ids)
		return err
	})
	return ttls, err
}

// use calls exchange with a stream to the leader. Unless it fails, exchange must receive a response to each request
// that it sends. All calls on one Forwarder must have the same method.
func (f *Forwarder) use(
	ctx context.Context,
	conn *grpc.ClientConn,
	method string,
	exchange func(grpc.ClientStream) error,
) error {
	if f.current != nil && f.current.conn != conn { // the leader has changed
		f.discard()
	}
	if f.current == nil {
		f.current = f.streams.take(ctx, conn, method)
	}

	stop := context.AfterFunc(ctx, f.current.cancel)
	err := f.current.run(exchange)
	canceled := !stop()

	if err != nil && !canceled {
		// The idle streams on this connection have probably ended too, and each would cost a retry.
		f.streams.closeIdle(func(l *leaderStream) bool { return l.conn == conn && l.method == method })
	}
	if err != nil || canceled || f.streams.open.Load() > maxKeptStreams {
		f.discard()
	}
	return err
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

// run opens the stream if necessary, and calls exchange with it.
func (l *leaderStream) run(exchange func(grpc.ClientStream) error) (err error) {
	if l.stream == nil {
		both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
		if l.stream, err = l.conn.NewStream(l.ctx, both, l.method); err != nil {
			return err
		}
	}
	return exchange(l.stream)
}

// exchangeRenewals sends a renewal for each lease, and returns the TTLs in the leader's responses.
func exchangeRenewals(stream grpc.ClientStream, ids []int64) (ttls []int64, err error) {
	// A failed Send ends the stream, and Recv then returns the reason.
	send := func() {
		for _, id := range ids {
			if stream.SendMsg(&pb.LeaseKeepAliveRequest{ID: id}) != nil {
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
		var response pb.LeaseKeepAliveResponse
		if err := stream.RecvMsg(&response); err != nil {
			sending.Wait()
			return ttls, err
		}
		ttls = append(ttls, response.GetTTL())
	}

	sending.Wait()
	return ttls, nil
}
