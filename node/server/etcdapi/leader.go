package etcdapi

import (
	"context"
	"errors"
	"net"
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
func serveOrForward[R any](
	ctx context.Context,
	l *leaderConn,
	mayRepeat bool,
	local func() (R, error),
	remote func(context.Context, *grpc.ClientConn) (R, error),
) (R, error) {
	timeout := time.After(l.member.RequestTimeout())
	for {
		// Each attempt begins here, because this member may have won the election meanwhile. A request from another
		// member is never passed on: two members that each take the other for the leader would send it in a circle.
		r, err := local()
		if !errors.Is(err, outcome.ErrNotLeader) || intercept.FromMember(ctx) {
			return r, etcderr.ToStatus(err)
		}

		conn, leaderCtx, err := l.get()
		if err == nil {
			r, err = forward(ctx, leaderCtx, conn, remote)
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
		case <-leaderCtx.Done():
		case <-time.After(leaderRetryInterval):
		case <-timeout:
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

// forward sends a request to the leader, and cancels it when the leader changes.
func forward[R any](
	ctx, leaderCtx context.Context,
	conn *grpc.ClientConn,
	remote func(context.Context, *grpc.ClientConn) (R, error),
) (R, error) {
	forwardCtx, cancel := context.WithCancel(intercept.WithForwardedCaller(ctx))
	defer cancel()
	defer context.AfterFunc(leaderCtx, cancel)()

	r, err := remote(forwardCtx, conn)
	// Canceled above, or because get has closed the connection: both mean that the leader has changed.
	if status.Code(err) == codes.Canceled && ctx.Err() == nil {
		err = outcome.ErrLeaderChanged
	}
	return r, err
}

// remoteCall returns a function for serveOrForward that sends q with the given client method.
func remoteCall[Q, R, C any](
	q Q,
	client func(grpc.ClientConnInterface) C,
	call func(C, context.Context, Q, ...grpc.CallOption) (R, error),
) func(context.Context, *grpc.ClientConn) (R, error) {
	return func(ctx context.Context, conn *grpc.ClientConn) (R, error) { return call(client(conn), ctx, q) }
}

// leaderConn is the connection over which this member forwards requests to the leader.
type leaderConn struct {
	member Member
	// renewing counts the open streams of keep-alives, see leaderStream.
	renewing atomic.Int64

	mu        sync.Mutex
	leaderCtx context.Context // ends when conn's leader no longer leads
	leader    raft.MemberID
	conn      *grpc.ClientConn
	standby   map[raft.MemberID]*grpc.ClientConn // see connectToSuccessors
	checked   time.Time                          // when standby was last brought up to date
	closed    bool
}

// standbyInterval is the least time between two updates of leaderConn.standby.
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

	unused := l.standby
	l.standby = map[raft.MemberID]*grpc.ClientConn{}
	for _, id := range l.member.ConnectedPeers() {
		if id == l.leader && l.leaderCtx.Err() == nil {
			continue
		}
		if conn, err := l.takeOrDial(unused, id); err == nil { // get reports the error, if it ever matters
			conn.Connect()
			l.standby[id] = conn
		}
	}

	for _, conn := range unused {
		discard(conn)
	}
}

// takeOrDial removes a member's connection from conns and returns it, or else a new connection.
func (l *leaderConn) takeOrDial(conns map[raft.MemberID]*grpc.ClientConn, id raft.MemberID) (*grpc.ClientConn, error) {
	conn := conns[id]
	delete(conns, id)
	if conn != nil && conn.GetState() != connectivity.TransientFailure { // it would pause before its next attempt
		return conn, nil
	}

	discard(conn)
	return dialMember(l.member, id)
}

// discard closes a connection, which may be nil. It does not wait, because the other member may not respond.
func discard(conn *grpc.ClientConn) {
	if conn != nil {
		go func() { _ = conn.Close() }()
	}
}

// get returns the connection to the leader, and a context that ends when the leader changes, even if there is an error.
// gRPC connects when the connection is used. The connection is shared: the caller must not close it. When another
// member leads, and at close, the connection is closed and its requests are canceled. Errors: ErrNoLeader, ErrStopped.
func (l *leaderConn) get() (*grpc.ClientConn, context.Context, error) {
	var replaced *grpc.ClientConn
	defer func() {
		if replaced != nil { // closed without the lock, because the previous leader may not respond
			_ = replaced.Close()
		}
	}()

	l.mu.Lock()
	defer l.mu.Unlock()

	// Called under the lock: a goroutine with an outdated result would restore the connection to the previous leader.
	leaderCtx, leader := l.member.Leader()
	switch {
	case l.closed:
		return nil, leaderCtx, outcome.ErrStopped
	case leader == 0:
		return nil, leaderCtx, outcome.ErrNoLeader
	case l.conn != nil && l.leaderCtx == leaderCtx:
		return l.conn, leaderCtx, nil
	}

	conn, err := l.takeOrDial(l.standby, leader)
	if err != nil {
		return nil, leaderCtx, err
	}

	replaced = l.conn
	l.conn = conn
	l.leader = leader
	l.leaderCtx = leaderCtx
	return conn, leaderCtx, nil
}

// close closes the connections permanently. It may be called twice.
func (l *leaderConn) close() {
	l.mu.Lock()
	conn := l.conn
	l.conn, l.closed = nil, true
	for _, standby := range l.standby {
		discard(standby)
	}
	l.mu.Unlock()
	if conn != nil {
		_ = conn.Close()
	}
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
