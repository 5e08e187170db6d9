package intercept

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/etcderr"
)

// Guard is the interceptor that enforces a client's leader requirement, and converts all errors to gRPC statuses. It
// must come before every interceptor that returns errors.
//
// A client can require a leader with the metadata "hasleader: true", as etcd's clients do. While there is no leader,
// its requests are rejected, and its open streams are ended once the leader has been missing for missedLimit checks.
type Guard struct {
	leader     func() (known bool, changed <-chan struct{})
	rejections *reasonCounter

	mu         sync.Mutex
	missed     int             // number of consecutive checks that found no leader
	changed    <-chan struct{} // closed if the leader has changed since the last check
	leaderLost context.Context // canceled to end the open streams that require a leader
	endStreams context.CancelFunc
}

// missedLimit is how many consecutive checks must find no leader before streams are ended, as in etcd.
const missedLimit = 3

// NewGuard creates a guard. The leader function reports whether this member knows a leader, and returns a channel that
// is closed when that changes.
func NewGuard(leader func() (known bool, changed <-chan struct{})) *Guard {
	g := &Guard{leader: leader, rejections: newReasonCounter(rejectionReasons())}
	g.leaderLost, g.endStreams = context.WithCancel(context.Background())
	return g
}

// RegisterMetrics registers the counter for rejected calls.
func (g *Guard) RegisterMetrics(r *metrics.Registry) {
	g.rejections.register(r, "raftsman_rejected_requests_total",
		"Calls that this member rejected because of its state or a limit.")
}

// Finish counts a call's error in the metrics, and converts it to a gRPC status.
func (g *Guard) Finish(err error) error {
	g.rejections.count(err)
	return etcderr.ToStatus(err)
}

// CheckLeader checks whether a leader is known. It must be called once per election timeout.
func (g *Guard) CheckLeader() {
	g.mu.Lock()
	defer g.mu.Unlock()

	known, changed := g.leader()
	if known {
		g.missed = 0
		return
	}

	g.missed = g.missedLocked() + 1
	g.changed = changed
	if g.missed >= missedLimit {
		g.endStreams()
		g.leaderLost, g.endStreams = context.WithCancel(context.Background())
	}
}

// missedLocked returns how many checks have found no leader since a leader was last known. A leader may come and go
// between two checks, and the election that follows must not count as the continuation of a long outage.
func (g *Guard) missedLocked() int {
	select {
	case <-g.changed:
		return 0
	default:
		return g.missed
	}
}

// RequiresLeader reports whether the client requires a leader.
func RequiresLeader(ctx context.Context) bool {
	values := grpclimit.Header(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(values) > 0 && values[0] == rpctypes.MetadataHasLeader
}

// ResumesStreams reports whether the client is known to reopen a watch or keep-alive stream that the server ends. A
// client that requires a leader must be prepared for that with etcd too. etcd's Go client always reopens streams, and
// is recognized by the API version that it sends with every call.
func ResumesStreams(ctx context.Context) bool {
	isGoClient := len(grpclimit.Header(ctx, rpctypes.MetadataClientAPIVersionKey)) > 0
	return isGoClient || RequiresLeader(ctx)
}

// electionGrace is how long a request that requires a leader waits for an election to finish.
const electionGrace = 500 * time.Millisecond

// awaitLeader reports whether a leader is known, or becomes known within electionGrace. The wait is needed because when
// the leader's process exits, its clients reconnect to the followers just as those are electing the next leader, and an
// error would end their watches. Once the leader has been missing for an election timeout, requests no longer wait.
func (g *Guard) awaitLeader(ctx context.Context) bool {
	known, changed := g.leader()
	if known {
		return true
	}

	// A single check may happen to fall into a very short election. Only two checks prove that a whole election timeout
	// has passed.
	g.mu.Lock()
	recent := g.missedLocked() <= 1
	g.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, electionGrace)
	defer cancel()
	for recent && !known && ctx.Err() == nil {
		select {
		case <-changed:
		case <-ctx.Done():
		}
		known, changed = g.leader()
	}
	return known
}

// admit returns an error if a request must not reach its service.
func (g *Guard) admit(ctx context.Context) error {
	if RequiresLeader(ctx) && !g.awaitLeader(ctx) {
		return rpctypes.ErrGRPCNoLeader
	}
	return nil
}

// Unary is the interceptor for unary requests.
func (g *Guard) Unary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	var response any
	err := g.admit(ctx)
	if err == nil {
		response, err = handle(ctx, req)
	}
	return response, g.finishCall(ctx, err)
}

// finishCall is like Finish, but also logs the error if it was caused by a limit.
func (g *Guard) finishCall(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}

	if account, exceeded := grpclimit.Account(ctx), exceededLimit(err); account != nil && exceeded != nil {
		_ = account.LogRejection(exceeded) // returns its argument
	}
	return g.Finish(err)
}

// Stream is the interceptor for streams. A stream that requires a leader is canceled when the leader is lost, with
// etcd's "no leader" error as the context's cause.
func (g *Guard) Stream(
	srv any,
	stream grpc.ServerStream,
	_ *grpc.StreamServerInfo,
	handle grpc.StreamHandler,
) error {
	if err := g.admit(stream.Context()); err != nil {
		return g.Finish(err)
	}
	if !RequiresLeader(stream.Context()) {
		return g.finishCall(stream.Context(), handle(srv, stream))
	}

	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)

	g.mu.Lock()
	lost := g.leaderLost
	g.mu.Unlock()
	defer context.AfterFunc(lost, func() { cancel(rpctypes.ErrGRPCNoLeader) })()

	err := handle(srv, contextStream{stream, ctx})
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx) // a client would assume that it caused the handler's "canceled" itself
	}
	return g.finishCall(stream.Context(), err)
}

// WithContext returns a wrapper around stream whose Context method returns ctx.
func WithContext(ctx context.Context, stream grpc.ServerStream) grpc.ServerStream {
	return contextStream{stream, ctx}
}

// contextStream is a stream whose context an interceptor has replaced.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context returns the new context.
func (s contextStream) Context() context.Context { return s.ctx }
