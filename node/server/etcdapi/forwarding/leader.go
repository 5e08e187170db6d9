package forwarding

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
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

// Member describes the local member's view of the leader. Its methods are safe for concurrent use.
type Member interface {
	// Stopping returns a channel that is closed when the member is stopping. Client streams must then end, and requests
	// must stop waiting for a leader.
	Stopping() <-chan struct{}
	// Leader returns the member to which requests should be forwarded. It returns 0 if no leader is known, or if this
	// member is the leader. leaderCtx is canceled when the result changes: another member becomes the leader, the
	// leader is lost, or a leader becomes known.
	Leader() (leaderCtx context.Context, leader raft.MemberID)
	// Leads reports whether this member is the leader.
	Leads() bool
	// RequestTimeout returns how long a request may wait for a leader.
	RequestTimeout() time.Duration
	// ConnectedPeers returns the members with which this member currently exchanges Raft messages.
	ConnectedPeers() []raft.MemberID
	// DialMember connects to the server that handles forwarded requests on another member; see
	// intercept.MemberCredentials.
	DialMember(ctx context.Context, id raft.MemberID) (net.Conn, error)
}

// leaderRetryInterval is the pause between two attempts if the leader has not changed.
const leaderRetryInterval = 50 * time.Millisecond

// Values for the mayRepeat argument of ServeOrForward. A repeatable request is safe to execute twice, so it can be
// retried when its outcome is unknown.
const (
	Repeatable    = true
	NotRepeatable = false
)

// ServeOrForward serves a request that only the leader can serve. It first calls local, which serves the request on
// this member, or returns ErrNotLeader if this member is not the leader. In that case it calls remote to forward the
// request to the leader's peer port. A request is forwarded over at most one hop. All errors are gRPC statuses.
//
// What happens after a failure depends on mayRepeat. A lease renewal is repeatable, and a membership change is not:
//
//	situation                                  repeatable                     not repeatable
//	the receiver is not the leader             retry                          retry: nothing was executed
//	no leader is known                         try the last leader, once      wait for a leader
//	the connection breaks                      retry                          fail: the outcome is unknown
//	in flight, another member becomes leader   cancel and retry               cancel and fail
//	in flight, this member forgets its leader  keep waiting for the response  cancel and fail
//
// Requests in flight are canceled because a hung leader would never respond. Retries end after RequestTimeout.
//
// A follower forgets its leader when heartbeats are late, which happens every few seconds on a lossy link. That leader
// is usually still in office, and still expires leases, so renewals must keep reaching it. This is safe because the
// receiver confirms its leadership before it responds.
func ServeOrForward[R any](
	ctx context.Context,
	l *Leader,
	mayRepeat bool,
	local func() (R, error),
	remote func(context.Context, *grpc.ClientConn) (R, error),
) (R, error) {
	deadline := time.Now().Add(l.member.RequestTimeout())
	for first := true; ; first = false {
		// Try locally on every attempt, because this member may have won an election in the meantime. Never forward a
		// request that came from another member: two members that each believe the other is the leader would pass it
		// back and forth.
		r, err := local()
		if !errors.Is(err, outcome.ErrNotLeader) || intercept.FromMember(ctx) {
			return r, etcderr.ToStatus(err)
		}

		// If no leader is known, a repeatable request goes to the last known leader, but only on the first attempt.
		// During a real election, more attempts would only add load.
		to, err := l.get(mayRepeat && first)
		if err == nil {
			// giveUp runs if this member loses the leader while the request is in flight. The request is canceled
			// as soon as giveUp returns.
			giveUp := func(ctx context.Context) error {
				if !mayRepeat {
					return outcome.ErrLeaderChanged
				}
				return l.awaitSuccessor(ctx, to.leader, deadline)
			}
			r, err = forward(ctx, to, remote, giveUp)
		}

		err = etcderr.ToStatus(err)
		// "Not leader" means that nothing was executed. After a broken connection the outcome is unknown. That is
		// harmless for a repeatable request: for example, a second renewal only extends the lease again.
		notServed := errors.Is(err, rpctypes.ErrGRPCNotLeader) || errors.Is(err, rpctypes.ErrGRPCNoLeader)
		mayRetry := notServed || (mayRepeat && status.Code(err) == codes.Unavailable)
		if !mayRetry {
			return r, err
		}

		// Retry as soon as the leader changes, and otherwise after a pause.
		select {
		case <-to.leaderCtx.Done():
		case <-time.After(leaderRetryInterval):
		case <-time.After(time.Until(deadline)):
			if errors.Is(err, rpctypes.ErrGRPCNotLeader) { // clients would not retry after "not leader"
				err = rpctypes.ErrGRPCTimeout
			}
			return r, err
		case <-l.member.Stopping(): // a removed member would never learn of the next leader
			return r, etcderr.ToStatus(outcome.ErrStopped)
		case <-ctx.Done():
			return r, etcderr.ToStatus(ctx.Err())
		}
	}
}

// forward sends a request to the leader. If this member loses that leader in the meantime, forward calls giveUp, which
// may block, and then cancels the request with the error that giveUp returns.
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
	// The request was canceled either by giveUp, or because its connection was closed after a leader change.
	if status.Code(err) == codes.Canceled && ctx.Err() == nil {
		err = cmp.Or(context.Cause(forwardCtx), outcome.ErrLeaderChanged)
	}
	return r, err
}

// awaitSuccessor waits until a member other than last is known to be the leader, and returns ErrLeaderChanged. While no
// leader is known, it returns ErrNoLeader at the deadline, or ErrStopped if this member stops. It returns nil if ctx
// ends.
func (l *Leader) awaitSuccessor(ctx context.Context, last raft.MemberID, deadline time.Time) error {
	for {
		leaderCtx, leader := l.member.Leader()
		if l.member.Leads() || (leader != 0 && leader != last) {
			return outcome.ErrLeaderChanged
		}

		// A nil channel never fires. While last is the leader again, only the next change or ctx ends the wait.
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

// RemoteCall builds the remote argument for ServeOrForward, which sends the request q with the given client method.
func RemoteCall[Q, R, C any](
	q Q,
	client func(grpc.ClientConnInterface) C,
	call func(C, context.Context, Q, ...grpc.CallOption) (R, error),
) func(context.Context, *grpc.ClientConn) (R, error) {
	return func(ctx context.Context, conn *grpc.ClientConn) (R, error) { return call(client(conn), ctx, q) }
}

// route identifies a leader and the connection to it.
type route struct {
	leader    raft.MemberID
	leaderCtx context.Context // canceled when this member loses that leader or learns of another
	conn      *grpc.ClientConn
}

// Leader holds the connections over which this member forwards requests to the leader. It keeps them across leader
// changes, because establishing a connection takes seconds on the bad links that cause such changes.
type Leader struct {
	member  Member
	streams leaderStreams

	mu      sync.Mutex
	conns   map[raft.MemberID]*grpc.ClientConn
	last    route     // route to the last known leader; its connection is also in conns
	checked time.Time // when ConnectToSuccessors last ran
	closed  bool
}

// NewLeader returns the connections of the given member. The caller must call Close.
func NewLeader(member Member) *Leader { return &Leader{member: member} }

// preconnectInterval is the minimum time between two runs of ConnectToSuccessors.
const preconnectInterval = time.Second

// ConnectToSuccessors connects in advance to each peer that may become the next leader. A member calls it whenever it
// serves lease renewals.
//
// A new connection takes five round trips. At 0.6 s per round trip, that plus an election takes longer than the 6.7 s
// that a 10 s lease has left when its client renews it.
func (l *Leader) ConnectToSuccessors() {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed || time.Since(l.checked) < preconnectInterval {
		return
	}
	l.checked = time.Now()

	l.pruneLocked()
	for _, id := range l.member.ConnectedPeers() {
		if conn, err := l.connLocked(id); err == nil { // get reports the error if the connection is ever needed
			conn.Connect()
		}
	}
}

// pruneLocked closes the connections to unreachable or removed peers, except for the last known leader. It also keeps
// any connection that still works, because on a lossy link the Raft connections break first, and new connections are
// hard to establish.
func (l *Leader) pruneLocked() {
	connected := l.member.ConnectedPeers()
	for id, conn := range l.conns {
		if id != l.last.leader && !slices.Contains(connected, id) && conn.GetState() != connectivity.Ready {
			Discard(conn)
			delete(l.conns, id)
		}
	}
}

// connLocked returns the connection to a member, and creates it if necessary. It replaces a failed connection, because
// gRPC would back off before reconnecting.
func (l *Leader) connLocked(id raft.MemberID) (*grpc.ClientConn, error) {
	old := l.conns[id]
	if old != nil && old.GetState() != connectivity.TransientFailure {
		return old, nil
	}

	conn, err := DialMember(l.member, id)
	if err != nil {
		return nil, err
	}
	Discard(old)

	if l.conns == nil {
		l.conns = map[raft.MemberID]*grpc.ClientConn{}
	}
	l.conns[id] = conn
	if id == l.last.leader {
		l.last.conn = conn
	}
	return conn, nil
}

// Discard closes conn, which may be nil. It does so in the background, because the other member may be unresponsive.
func Discard(conn *grpc.ClientConn) {
	if conn != nil {
		go func() { _ = conn.Close() }()
	}
}

// get returns the route to the leader, and remembers it in l.last. The route's connection is established lazily and is
// shared, so the caller must not close it.
//
// If no leader is known, get fails with ErrNoLeader, unless orLast is set and there was a leader before. It then
// returns the route to that leader, whose leaderCtx is already canceled. After Close, get fails with ErrStopped. Even
// with an error, the route has a valid leaderCtx, on which the caller can wait for the next leader.
func (l *Leader) get(orLast bool) (route, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	// Read the leader under the lock. Otherwise a goroutine with a stale result could restore the route to the previous
	// leader.
	leaderCtx, leader := l.member.Leader()
	to := route{leader: leader, leaderCtx: leaderCtx}
	switch {
	case l.closed:
		return to, outcome.ErrStopped
	case leader == 0 && (!orLast || l.last.conn == nil):
		return to, outcome.ErrNoLeader
	case leader == 0: // fall back to the last known leader
		return l.last, nil
	case leaderCtx == l.last.leaderCtx: // the leader has not changed since the last call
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

// Close permanently closes all connections, which cancels their requests. It is idempotent.
func (l *Leader) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.closed = true
	for _, conn := range l.conns {
		Discard(conn)
	}
	l.conns = nil
}

// Timing of the connections to other members. The short retry delays reconnect quickly to a leader that comes back, and
// the pings detect an unreachable leader while requests are waiting for it. The gRPC server accepts at most one ping
// every 5 s, and a gRPC client sends at most one every 10 s.
const (
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second
	pingInterval  = 10 * time.Second
	pingTimeout   = 5 * time.Second
)

// connectTimeout is long enough never to abort a dial that the transport would complete; the transport has its own
// timeout for each step. TCP, TLS, the two steps of the peer handshake and HTTP/2 each take a round trip. With a
// shorter timeout, a member behind a slow link would keep its clients, because it serves their reads and writes, but
// could never renew their leases.
const connectTimeout = 20 * time.Second

// forwardWindow is the flow-control window for the leader's responses. It is large enough for several batches of
// renewals. Fixing its size disables gRPC's bandwidth estimation, which would send a ping every few responses.
const forwardWindow = 1 << 20

// DialMember creates a connection to the server that handles forwarded requests on another member.
func DialMember(self Member, id raft.MemberID) (*grpc.ClientConn, error) {
	backoffConfig := backoff.DefaultConfig
	backoffConfig.BaseDelay = minRetryDelay
	backoffConfig.MaxDelay = maxRetryDelay
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return self.DialMember(ctx, id) }

	return grpc.NewClient("passthrough:///"+id.String(),
		// The connection that DialMember returns already uses TLS, if that is configured.
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(dial),
		grpc.WithStaticStreamWindowSize(forwardWindow),
		grpc.WithStaticConnWindowSize(forwardWindow),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoffConfig, MinConnectTimeout: connectTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:                pingInterval,
			Timeout:             pingTimeout,
			PermitWithoutStream: true, // detect when an idle connection to a possible next leader dies
		}),
	)
}
