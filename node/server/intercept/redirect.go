package intercept

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/health"
)

const (
	// The time between two rounds doubles from minRoundInterval to maxRoundInterval.
	minRoundInterval = 4 * time.Second
	maxRoundInterval = time.Minute
	// closeDelay lets a refusal reach its client before the connection ends. The client then knows that it may retry.
	closeDelay = 100 * time.Millisecond
	// returnDelay is for how long a client that was disconnected cannot connect again. It is shorter than gRPC's first
	// backoff of 1 s, in which the client reopens its streams at the other members.
	returnDelay = 500 * time.Millisecond
)

// Redirector sends the clients of an unhealthy member to other members. It is safe for concurrent use.
//
// etcd's protocol has no redirect, and the two kinds of client need different things. A client with all endpoints
// spreads its calls over one connection to each member: it needs a prompt refusal that it retries. A client behind a
// Service or a load balancer has one connection, and moves only when that ends. So the member refuses the calls that
// it cannot serve, and it closes the connections that have such calls if they are older than the last round:
//
//	0 s               a round. The member has been unready for 4 s, so the Service has dropped it
//	4 s, 8 s, 16 s …  rounds, if others are known to serve: for slower load balancers
//
// A member without contact cannot tell a partition from a lost quorum, and has only the first round. Status,
// serializable reads and snapshots are always served, and a connection that has nothing else stays open.
type Redirector struct {
	name  string
	guard *Guard
	away  atomic.Pointer[health.Verdict] // nil while the member keeps its clients

	mu struct {
		sync.Mutex
		waiting   map[*call]struct{}   // the running calls that have no timeout
		began     time.Time            // since when clients are sent away
		lastRound time.Time            // zero before the first
		closed    map[string]time.Time // when a connection from an IP address was last closed
	}
}

// call is a call that an unhealthy member may be unable to serve.
type call struct {
	ctx   context.Context
	needs needs
}

// NewRedirector returns the redirector of the member with this name. Its interceptors must precede the guard's.
func NewRedirector(name string, guard *Guard) *Redirector {
	r := &Redirector{name: name, guard: guard}
	r.mu.waiting = map[*call]struct{}{}
	r.mu.closed = map[string]time.Time{}
	return r
}

// Update receives each verdict on the member's health, several times a second.
func (r *Redirector) Update(v *health.Verdict) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !v.SendsClientsAway() {
		r.away.Store(nil)
		r.mu.lastRound = time.Time{}
		clear(r.mu.closed)
		return
	}

	if r.away.Swap(v) == nil {
		r.mu.began = time.Now()
	}
	if r.roundIsDueLocked(v) {
		r.mu.lastRound = time.Now()
		clear(r.mu.closed)
	}

	for c := range r.mu.waiting {
		if !c.needs.metBy(v) {
			r.disconnectLocked(c.ctx)
		}
	}
}

func (r *Redirector) roundIsDueLocked(v *health.Verdict) bool {
	interval := min(max(r.mu.lastRound.Sub(r.mu.began), minRoundInterval), maxRoundInterval)
	return r.mu.lastRound.IsZero() || (v.OthersServe && time.Since(r.mu.lastRound) >= interval)
}

// disconnectLocked closes the connection of a call, unless it was opened after the last round.
func (r *Redirector) disconnectLocked(ctx context.Context) {
	account := grpclimit.Account(ctx)
	if account == nil || !account.Opened().Before(r.mu.lastRound) {
		return
	}

	if p, ok := peer.FromContext(ctx); ok && admission.HTTPCallOf(ctx) == nil {
		r.mu.closed[hostOf(p.Addr)] = time.Now()
	}
	time.AfterFunc(closeDelay, account.Disconnect)
}

func hostOf(address net.Addr) string {
	host, _, _ := net.SplitHostPort(address.String()) // empty if there is none
	return host
}

// admit returns the gRPC status with which a call is refused, or nil.
func (r *Redirector) admit(c call) error {
	v := r.away.Load()
	if v == nil || c.needs.metBy(v) {
		return nil
	}

	r.mu.Lock()
	r.disconnectLocked(c.ctx)
	r.mu.Unlock()

	switch {
	case c.needs == needsWrite && admission.HTTPCallOf(c.ctx) == nil:
		return r.guard.Finish(outcome.ErrWriteElsewhere)
	case !v.OthersServe && requiresLeader(c.ctx):
		return r.guard.Finish(rpctypes.ErrGRPCNoLeader) // there may be none, and this client has asked to know
	}
	return r.guard.Finish(fmt.Errorf("%s is unhealthy: %s: %w", r.name, v.Unhealthy.Message, outcome.ErrUseOtherMember))
}

// track records a running call until the returned function is called.
func (r *Redirector) track(c call) (ended func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.waiting[&c] = struct{}{}

	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.mu.waiting, &c)
	}
}

// Unary is the interceptor for unary requests.
func (r *Redirector) Unary(
	ctx context.Context,
	request any,
	info *grpc.UnaryServerInfo,
	handle grpc.UnaryHandler,
) (any, error) {
	c := call{ctx, needsOf(info.FullMethod, request)}
	if err := r.admit(c); err != nil {
		return nil, err
	}
	if waitsInQueue(info.FullMethod) {
		defer r.track(c)()
	}
	return handle(ctx, request)
}

// Stream is the interceptor for streams.
func (r *Redirector) Stream(
	server any,
	stream grpc.ServerStream,
	info *grpc.StreamServerInfo,
	handle grpc.StreamHandler,
) error {
	c := call{stream.Context(), needsOf(info.FullMethod, nil)}
	if err := r.admit(c); err != nil {
		return err
	}

	if info.FullMethod == pb.KV_RangeStream_FullMethodName {
		return handle(server, rangeStream{stream, r})
	}
	defer r.track(c)()
	return handle(server, stream)
}

// rangeStream admits a streamed read once its request shows whether it is serializable.
type rangeStream struct {
	grpc.ServerStream
	redirector *Redirector
}

// RecvMsg implements grpc.ServerStream.
func (s rangeStream) RecvMsg(request any) error {
	if err := s.ServerStream.RecvMsg(request); err != nil {
		return err
	}
	return s.redirector.admit(call{s.Context(), needsOf(pb.KV_Range_FullMethodName, request)})
}

// Listener returns a listener that closes the new connections of clients which were just disconnected. Otherwise a
// client with several addresses would return to this member at once.
func (r *Redirector) Listener(l net.Listener) net.Listener { return redirectingListener{l, r} }

type redirectingListener struct {
	net.Listener
	redirector *Redirector
}

// Accept implements net.Listener.
func (l redirectingListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || !l.redirector.justDisconnected(c.RemoteAddr()) {
			return c, err
		}
		_ = c.Close() // it was never served
	}
}

func (r *Redirector) justDisconnected(client net.Addr) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.mu.closed[hostOf(client)]) < returnDelay
}
