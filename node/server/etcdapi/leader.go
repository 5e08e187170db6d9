package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/server/etcderr"
	"raftsman.dev/node/server/intercept"
)

// leaderRetryInterval is the time between two attempts while the leader stays the same.
const leaderRetryInterval = 50 * time.Millisecond

// A repeatable request may be executed twice, so that it can be retried when its outcome is unknown.
const (
	repeatable    = true
	notRepeatable = false
)

// serveOrForward serves a request that only the leader can serve. local serves it on this member, and returns
// ErrNotLeader if this member does not lead. remote then sends it to the leader's peer port. A forwarded request is
// canceled when this member learns of a leader change, because a hung process would never respond. serveOrForward
// retries the request at the next leader if it was certainly not executed or is repeatable. A request is forwarded only
// once. Errors are gRPC statuses.
//
// A follower forgets its leader when heartbeats are late, which happens every few seconds on a link that loses packets.
// That leader usually still leads, and lets leases expire. So a repeatable request stays with the last known leader
// until another one is known. This is safe because the receiver confirms its leadership before it responds.
func serveOrForward[R any](
	ctx context.Context,
	l *leaderConn,
	mayRepeat bool,
	local func() (R, error),
	remote func(context.Context, *grpc.ClientConn) (R, error),
) (R, error) {
	deadline := time.Now().Add(l.member.RequestTimeout())
	for first := true; ; first = false {
		// Each attempt begins here, because this member may have won the election meanwhile. A request from another
		// member is never passed on: two members that each take the other for the leader would send it in a circle.
		r, err := local()
		if !errors.Is(err, outcome.ErrNotLeader) || intercept.FromMember(ctx) {
			return r, etcderr.ToStatus(err)
		}

		// The last known leader gets one attempt. During a real election, further attempts would only add work.
		to, err := l.get(mayRepeat && first)
		if err == nil {
			r, err = forward(ctx, to, remote, func(ctx context.Context) error {
				if !mayRepeat {
					return outcome.ErrLeaderChanged
				}
				return l.awaitSuccessor(ctx, to.leader, deadline)
			})
		}

		err = etcderr.ToStatus(err)
		// After "not leader" nothing was executed. After a broken connection that is unknown, which is harmless for a
		// renewal: a second renewal only extends the lease again.
		notServed := errors.Is(err, rpctypes.ErrGRPCNotLeader) || errors.Is(err, rpctypes.ErrGRPCNoLeader)
		mayRetry := notServed || (mayRepeat && status.Code(err) == codes.Unavailable)
		if !mayRetry {
			return r, err
		}

		select {
		case <-to.leaderCtx.Done():
		case <-time.After(leaderRetryInterval):
		case <-time.After(time.Until(deadline)):
			if errors.Is(err, rpctypes.ErrGRPCNotLeader) { // clients take that for their own mistake, and do not retry
				err = rpctypes.ErrGRPCTimeout
			}
			return r, err
		case <-l.member.Stopping(): // a removed member never learns of the next leader
			return r, etcderr.ToStatus(outcome.ErrStopped)
		case <-ctx.Done():
			return r, etcderr.ToStatus(ctx.Err())
		}
	}
}

// forward sends a request to the leader. If this member loses that leader, forward calls giveUp, which may block, and
// then cancels the request with the returned error.
func forward[R any](
	ctx context.Context,
	to route,
	remote func(context.Context, *grpc.ClientConn) (R, error),
	giveUp func(context.Context) error,
) (R, error) {
	forwardCtx, cancel := context.WithCancelCause(intercept.WithForwardedCaller(ctx))
	defer cancel(nil)
	defer context.AfterFunc(to.leaderCtx, func() { cancel(giveUp(forwardCtx)) })()

	r, err := remote(forwardCtx, to.conn)
	// Canceled above, or because the connection was closed after a leader change.
	if status.Code(err) == codes.Canceled && ctx.Err() == nil {
		err = cmp.Or(context.Cause(forwardCtx), outcome.ErrLeaderChanged)
	}
	return r, err
}

// awaitSuccessor returns ErrLeaderChanged once a member other than last is known to lead. While no leader is known, it
// returns ErrNoLeader at the deadline, and ErrStopped if this member stops. It returns nil when ctx ends.
func (l *leaderConn) awaitSuccessor(ctx context.Context, last raft.MemberID, deadline time.Time) error {
	for {
		leaderCtx, leader := l.member.Leader()
		if l.member.Leads() || (leader != 0 && leader != last) {
			return outcome.ErrLeaderChanged
		}

		var timeout <-chan time.Time
		var stopping <-chan struct{}
		if leader == 0 {
			timeout = time.After(time.Until(deadline))
			stopping = l.member.Stopping()
		}

		select {
		case <-leaderCtx.Done():
		case <-timeout:
			return outcome.ErrNoLeader
		case <-stopping:
			return outcome.ErrStopped
		case <-ctx.Done():
			return nil
		}
	}
}

// remoteCall returns a function for serveOrForward that sends q with the given client method.
func remoteCall[Q, R, C any](
	q Q,
	client func(grpc.ClientConnInterface) C,
	call func(C, context.Context, Q, ...grpc.CallOption) (R, error),
) func(context.Context, *grpc.ClientConn) (R, error) {
	return func(ctx context.Context, conn *grpc.ClientConn) (R, error) { return call(client(conn), ctx, q) }
}

// route is a leader and the connection to it.
type route struct {
	leader    raft.MemberID
	leaderCtx context.Context // see Member.Leader
	conn      *grpc.ClientConn
}

// leaderConn holds the connections over which this member forwards requests to the leader. They outlast leader changes,
// because a new connection takes seconds on the bad links that cause such changes.
type leaderConn struct {
	member Member
	// renewing counts the open streams of keep-alives, see leaderStream.
	renewing atomic.Int64

	mu      sync.Mutex
	conns   map[raft.MemberID]*grpc.ClientConn
	last    route     // to the last known leader; its connection is in conns
	checked time.Time // when connectToSuccessors last ran
	closed  bool
}

// standbyInterval is the least time between two runs of connectToSuccessors.
const standbyInterval = time.Second

// connectToSuccessors keeps a connection to each peer that may lead next. A member calls it while it serves renewals.
//
// A new connection takes five round trips. With 0.6 s each, these and an election outlast the 6.7 s that a lease of
// 10 s has left when it is renewed.
func (l *leaderConn) connectToSuccessors() {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed || time.Since(l.checked) < standbyInterval {
		return
	}
	l.checked = time.Now()

	l.pruneLocked()
	for _, id := range l.member.ConnectedPeers() {
		if conn, err := l.connLocked(id); err == nil { // get reports the error, if it ever matters
			conn.Connect()
		}
	}
}

// pruneLocked closes the connections to peers that are unreachable or removed, except to the last known leader. A
// connection that still works stays: on a lossy link, Raft's connections break first, and a new one is hard to get.
func (l *leaderConn) pruneLocked() {
	connected := l.member.ConnectedPeers()
	for id, conn := range l.conns {
		if id != l.last.leader && !slices.Contains(connected, id) && conn.GetState() != connectivity.Ready {
			discard(conn)
			delete(l.conns, id)
		}
	}
}

// connLocked returns the connection to a member. It replaces a connection that has failed, which would pause before its
// next attempt.
func (l *leaderConn) connLocked(id raft.MemberID) (*grpc.ClientConn, error) {
	old := l.conns[id]
	if old != nil && old.GetState() != connectivity.TransientFailure {
		return old, nil
	}

	conn, err := dialMember(l.member, id)
	if err != nil {
		return nil, err
	}
	discard(old)

	if l.conns == nil {
		l.conns = map[raft.MemberID]*grpc.ClientConn{}
	}
	l.conns[id] = conn
	if id == l.last.leader {
		l.last.conn = conn
	}
	return conn, nil
}

// discard closes a connection, which may be nil. It does not wait, because the other member may not respond.
func discard(conn *grpc.ClientConn) {
	if conn != nil {
		go func() { _ = conn.Close() }()
	}
}

// get returns the route to the leader. If no leader is known and orLast is set, it returns the route to the last known
// leader, whose context has ended. gRPC connects when the connection is used. The connection is shared: the caller must
// not close it. Errors: ErrNoLeader, ErrStopped. The route has a context even then.
func (l *leaderConn) get(orLast bool) (route, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	// Called under the lock: a goroutine with an outdated result would restore the route to the previous leader.
	leaderCtx, leader := l.member.Leader()
	to := route{leader: leader, leaderCtx: leaderCtx}
	switch {
	case l.closed:
		return to, outcome.ErrStopped
	case leader == 0 && (!orLast || l.last.conn == nil):
		return to, outcome.ErrNoLeader
	case leader == 0 || leaderCtx == l.last.leaderCtx:
		return l.last, nil
	}

	var err error
	if to.conn, err = l.connLocked(leader); err != nil {
		return to, err
	}

	l.last = to
	l.pruneLocked()
	return to, nil
}

// close closes the connections permanently, which cancels their requests. It may be called twice.
func (l *leaderConn) close() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.closed = true
	for _, conn := range l.conns {
		discard(conn)
	}
	l.conns = nil
}

// Timing of the connection to the leader: a leader that returns is connected again soon, and an unreachable leader is
// detected while requests wait for it. gRPC servers accept one ping every 5 s at most, gRPC clients send one every 10 s
// at most.
const (
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second
	pingInterval  = 10 * time.Second
	pingTimeout   = 5 * time.Second
)

// connectTimeout must not end a dial that the transport would complete. TCP, TLS, the two steps of the peers' handshake
// and HTTP/2 take a round trip each. Behind a slow link, a member with a shorter timeout would serve reads and writes,
// and so keep its clients, but never renew their leases. The transport has its own timeout for each step.
const connectTimeout = 20 * time.Second

// dialMember creates a connection to another member's server for forwarded requests.
func dialMember(self Member, id raft.MemberID) (*grpc.ClientConn, error) {
	backoffConfig := backoff.DefaultConfig
	backoffConfig.BaseDelay = minRetryDelay
	backoffConfig.MaxDelay = maxRetryDelay
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return self.DialMember(ctx, id) }

	return grpc.NewClient("passthrough:///"+id.String(),
		// TLS belongs to the connection that DialMember returns.
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(dial),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoffConfig, MinConnectTimeout: connectTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:                pingInterval,
			Timeout:             pingTimeout,
			PermitWithoutStream: true, // a standby connection must not die unnoticed
		}),
	)
}
