package integration

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// clientChecker checks the calls of one client during a trial of TestMildFaults (see mild_faults_test.go), and reports
// every error or delay that the injected faults do not excuse. It uses gRPC interceptors, so it also sees the attempts
// that etcd's Go client retries internally. These matter because other clients would not retry them.
//
// A scenario is mild if its faults are so short, or so evenly shared, that clients may notice nothing but a delay. A
// violation is a broken property, and fails the test. The trial knows the scenario, and has recorded the elections and
// the times at which members were out of service.
type clientChecker struct {
	trial          *trial
	name           string
	only           string // the client's only endpoint, as a member name, or "" if it has all endpoints
	hasShortLeases bool
}

// unchecked is a call option that makes the clientChecker skip a call, because the caller checks the result itself.
type unchecked struct{ grpc.EmptyCallOption }

// attempt describes one attempt of a call that has just ended.
type attempt struct {
	method string
	began  time.Time
	member net.Addr // nil if the call was never sent
	err    error
}

// dialOptions returns the options that put a connection under the checker. In a mild scenario, a second dial to the
// same address is a violation in itself, unless that member has been down.
func (c clientChecker) dialOptions() []grpc.DialOption {
	x := c.trial
	var connected sync.Map // by address

	dial := func(ctx context.Context, address string) (net.Conn, error) {
		_, again := connected.LoadOrStore(address, true)
		if again && x.isMild() && !x.hasBeenDown(address) {
			x.violationf("%s has lost a connection", c.name)
		}
		return x.cluster.Network.Host(c.name).Dial(ctx, "tcp", address)
	}

	return []grpc.DialOption{
		grpc.WithContextDialer(dial),
		grpc.WithChainUnaryInterceptor(c.interceptRequest),
		grpc.WithChainStreamInterceptor(c.interceptStream),
	}
}

// renew keeps a lease alive until the test ends.
func (c clientChecker) renew(client *clientv3.Client, lease clientv3.LeaseID) {
	renewals, err := client.KeepAlive(c.trial.t.Context(), lease)
	for range renewals {
	}
	c.trial.violationf("%s has lost a lease: %v", c.name, err)
}

// interceptRequest is a grpc.UnaryClientInterceptor. Besides checking the call, it counts it in trial.writes unless it
// is a read.
func (c clientChecker) interceptRequest(
	ctx context.Context,
	method string,
	request, response any,
	conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	if method != pb.KV_Range_FullMethodName && method != pb.Lease_LeaseTimeToLive_FullMethodName {
		c.trial.writes.Add(1)
	}

	var member peer.Peer
	began := time.Now()
	err := invoke(ctx, method, request, response, conn, append(slices.Clip(options), grpc.Peer(&member))...)

	if !slices.Contains(options, grpc.CallOption(unchecked{})) {
		c.checkRequest(attempt{method: method, began: began, member: member.Addr, err: err})
	}
	return err
}

// checkRequest reports a violation if a unary call has failed or been slow without an excuse. The first matching case
// decides, and a case without a statement is an excuse.
func (c clientChecker) checkRequest(a attempt) {
	x := c.trial
	took := time.Since(a.began)
	allowed := x.allowedLatency(a.method)
	timedOut := errors.Is(a.err, rpctypes.ErrGRPCTimeout)
	noLeader := errors.Is(a.err, rpctypes.ErrGRPCNoLeader)

	switch {
	case c.memberWasDown(a), x.interruptedByStop(a), x.rejectedBySlowLearner(a):
		// The member was out of service.
	case (a.err == nil || timedOut || noLeader) && x.electionSince(a.began):
		// An election may delay a request, or make it time out.
	case noLeader:
		x.violationf("%s of %s fails with %v, although there is a leader", a.method, c.name, a.err)
	case !x.isMild():
		// A longer fault may fail or delay any request.
	case a.err != nil && strings.Contains(a.err.Error(), "database space exceeded") && x.has(fullDisk):
		// A full disk may fail writes.
	case a.err != nil:
		x.violationf("%s of %s fails after %v: %v", a.method, c.name, took, a.err)
	case took > allowed && !x.losesHeartbeats():
		x.violationf("%s of %s took %v, want at most %v with these faults", a.method, c.name, took, allowed)
	}
}

// allowedLatency returns how long a request may take in this scenario. In the worst case, the request waits through
// every repetition of the local fault (localWait), then suffers the delay of the shared fault (sharedWait), and waits
// for two ticks. A local fault may also cost two election timeouts until the request is retried.
func (s scenario) allowedLatency(method string) time.Duration {
	allowed := time.Duration(s.times)*s.localWait() + s.sharedWait() + 2*s.heartbeat
	if s.localWait() > 0 {
		allowed += 2 * s.election
	}
	if s.has(heavyRequest) {
		allowed += s.sharedWait() // a preceding large entry may fill the replication window
	}
	if s.hasOperation() {
		// A member is ready once it has the entries that were committed before its start. It may still lack the last
		// round of replication, and the writes during a long catch-up, which use less than a quarter of its bandwidth.
		allowed += s.sharedWait()/2 + s.catchUpTime()/4
	}

	switch method {
	case v3lockpb.Lock_Lock_FullMethodName: // a write, and then a read
		allowed += s.sharedWait()
	case pb.Lease_LeaseTimeToLive_FullMethodName: // the member may have to connect to the leader first
		allowed += s.sharedWait()
	}
	return allowed
}

// memberWasDown reports whether the client's only member was out of service at any time during the call.
func (c clientChecker) memberWasDown(a attempt) bool {
	return slices.ContainsFunc(c.trial.outagesSince(a.began), func(o outage) bool { return o.member == c.only })
}

// interceptStream is a grpc.StreamClientInterceptor.
func (c clientChecker) interceptStream(
	ctx context.Context,
	description *grpc.StreamDesc,
	conn *grpc.ClientConn,
	method string,
	open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	began := time.Now()
	ended := grpc.OnFinish(func(err error) { c.checkStream(ctx, attempt{method: method, began: began, err: err}) })
	return open(ctx, description, conn, method, append(options, ended)...)
}

// checkStream reports a violation if a stream has ended with an error without an excuse. As in checkRequest, a case
// without a statement is an excuse.
func (c clientChecker) checkStream(ctx context.Context, a attempt) {
	x := c.trial
	sent, _ := metadata.FromOutgoingContext(ctx)
	requiresLeader := len(sent.Get(rpctypes.MetadataRequireLeaderKey)) > 0

	// A client with all endpoints reopens its stream at another member after Unavailable.
	mayMove := c.only == "" && status.Code(a.err) == codes.Unavailable

	switch {
	case a.err == nil, ctx.Err() != nil, !x.isMild(), c.memberWasDown(a), x.rejectedBySlowLearner(a):
		// The stream ended normally, the fault is long, or the member was out of service.
	case requiresLeader && errors.Is(a.err, rpctypes.ErrGRPCNoLeader):
		// The client asked for the stream to end when there is no leader.
	case mayMove && x.memberIsStopping():
		// The client continues at another member.
	case mayMove && c.hasShortLeases && x.losesHeartbeats():
		// The client could lose its short leases by waiting at this member.
	case mayMove && c.hasShortLeases && x.has(slowLink) && x.electionSince(time.Now().Add(-x.shortTTL())):
		// The same holds after a recent election on slow links.
	default:
		x.violationf("the stream %s of %s has ended: %v", a.method, c.name, a.err)
	}
}
