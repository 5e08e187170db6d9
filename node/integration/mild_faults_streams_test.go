package integration

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// This file contains the long-lived calls of TestMildFaults (see mild_faults_test.go): watches, keep-alive streams, and
// waiting Lock and Campaign calls. They start before the faults, and must survive them.
//
// A trial is one run of a random scenario of faults. The scenario is "mild" if clients may notice nothing but a delay.
// The trial's goClients use etcd's Go client, and goClients[0] has all endpoints. A clientChecker checks the calls of
// one client. If the client has a single endpoint, clientChecker.only is the name of that member. The call option
// unchecked exempts a call from those checks. violationf fails the test.

// observedElection is an election whose leader proclaims a new value after the faults.
const observedElection = "observed"

// oneShotClient is connected to one member, and never reopens a stream or repeats a call. Many client libraries other
// than etcd's Go client behave like this.
type oneShotClient struct {
	clientChecker
	conn     grpc.ClientConnInterface
	watcher  *watcher
	observed atomic.Int64 // the revision of the last value that Observe has delivered
}

// startOneShotClients starts a client on each member, with a watch, an Observe stream and a short lease. The clients
// also wait for a lock and in an election.
func (x *trial) startOneShotClients(protocol string, dial func(member string) grpc.ClientConnInterface) {
	lock := x.newLockQueue(protocol+" lock", callLock)
	election := x.newLockQueue(protocol+" election", callCampaign)

	for _, name := range x.names {
		checker := clientChecker{
			trial: x,
			name:  fmt.Sprintf("the one-shot %s client of %s", protocol, name),
			only:  name,
		}
		c := &oneShotClient{
			clientChecker: checker,
			conn:          dial(name),
			watcher:       &watcher{client: checker, key: x.goClients[0].watcher.key},
		}
		x.oneShots = append(x.oneShots, c)

		lease := x.goClients[0].grant(x.shortTTL())
		x.work.Go(func() { c.checkEnd("renewal stream", c.keepAlive(lease)) })
		x.work.Go(func() { c.checkEnd("watch", c.watcher.follow(c.conn)) })
		x.work.Go(func() { c.checkEnd("Observe stream", c.observe()) })
		x.work.Go(func() { lock.takeTurn(checker, c.conn) })
		x.work.Go(func() { election.takeTurn(checker, c.conn) })
	}
}

// checkEnd checks the result of a stream or a waiting call that the client does not resume. However long a fault lasts,
// such a call may fail only if its member has stopped.
func (c clientChecker) checkEnd(call string, err error) {
	if err != nil && !c.memberHasStopped() {
		c.trial.violationf("the "+call+" of %s has ended: %v", c.name, err)
	}
}

// memberHasStopped reports whether the client's only member has been out of service at any time. The zero attempt
// stands for a call that spans the whole trial.
func (c clientChecker) memberHasStopped() bool { return c.memberWasDown(attempt{}) }

// keepAlive renews a lease on a single stream. It returns the stream's error, unless etcd would have ended the stream
// too, which etcd does when a renewal gets no response within the request timeout.
func (c *oneShotClient) keepAlive(lease clientv3.LeaseID) error {
	x := c.trial
	stream, err := pb.NewLeaseClient(c.conn).LeaseKeepAlive(x.t.Context())
	if err != nil {
		return err
	}

	// etcd's request timeout is 5 s plus two election timeouts. x.election is the election timeout.
	timeout := 5*time.Second + 2*x.election - x.heartbeat // a member counts ticks, and the first one comes early
	for {
		sent := time.Now()
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease)}) // Recv returns the reason for a failure
		response, err := stream.Recv()
		if err != nil && time.Since(sent) < timeout {
			return err
		}

		// The renewal has timed out, or the lease has expired. A mild fault must cause neither.
		if response.GetTTL() <= 0 {
			if x.isMild() && x.keepsShortLeases() && !c.memberHasStopped() {
				x.violationf("%s has lost its lease in a renewal of %v: %v", c.name, time.Since(sent), err)
			}
			return nil
		}
		x.letTimePass(x.shortTTL()/3 - time.Since(sent))
	}
}

// observe records the values of observedElection until the stream ends, and returns its error.
func (c *oneShotClient) observe() error {
	request := &v3electionpb.LeaderRequest{Name: []byte(observedElection)}
	stream, err := v3electionpb.NewElectionClient(c.conn).Observe(c.trial.t.Context(), request)

	for err == nil {
		var response *v3electionpb.LeaderResponse
		response, err = stream.Recv()
		c.observed.Store(response.GetKv().GetModRevision())
	}
	return err
}

// proclaim writes the key of the observed election's leader, and returns the revision.
func (x *trial) proclaim() int64 {
	response, err := x.goClients[0].Put(x.t.Context(), observedElection+"/leader", "")
	nodetest.NoError(x.t, err)
	return response.Header.Revision
}

// checkStreamsDeliver checks that the streams which were opened before the faults have caught up.
func (x *trial) checkStreamsDeliver() {
	proclaimed := x.proclaim()
	x.letTimePass(x.period())

	for _, c := range x.oneShots {
		if c.memberHasStopped() {
			continue
		}
		if c.watcher.revision.Load() != x.goClients[0].watcher.revision.Load() {
			x.violationf("after the faults, the watch of %s misses events", c.name)
		}
		if c.observed.Load() != proclaimed {
			x.violationf("after the faults, %s does not observe the leader's new value", c.name)
		}
	}
}

// watcher checks that no event of a key is missing or repeated: each put raises the version of the key by one.
type watcher struct {
	client   clientChecker
	key      string
	revision atomic.Int64 // all events up to this revision have arrived, or have been compacted
	version  int64        // the key's version in the last event
	skipped  bool         // whether a compaction has removed events since then
}

// follow continues the watch on a new stream, and returns the error with which that stream ends.
func (w *watcher) follow(conn grpc.ClientConnInterface) error {
	stream, err := pb.NewWatchClient(conn).Watch(w.client.trial.t.Context(), grpc.WaitForReady(true))

	for err == nil {
		request := &pb.WatchCreateRequest{Key: []byte(w.key), StartRevision: w.revision.Load() + 1}
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})

		// As on etcd, a compaction cancels a watcher that has fallen behind it, but the stream stays open.
		var response *pb.WatchResponse
		for err == nil && response.GetCompactRevision() == 0 {
			response, err = stream.Recv()
			w.check(response)
		}
	}
	return err
}

// check records a response. A watcher may skip events only if the scenario has compacted them.
func (w *watcher) check(response *pb.WatchResponse) {
	x := w.client.trial
	if x.compacts && response.GetCompactRevision() > w.revision.Load()+1 {
		w.revision.Store(response.CompactRevision - 1)
		w.skipped = true
	} else if response.GetCanceled() {
		x.violationf("the watch of %s was canceled: %v", w.client.name, response)
	}

	for _, event := range response.GetEvents() {
		if missed := event.Kv.Version - w.version - 1; missed < 0 || (missed > 0 && !w.skipped) {
			x.violationf("the watch of %s delivered version %d, want %d", w.client.name, event.Kv.Version, w.version+1)
		}
		w.revision.Store(event.Kv.ModRevision)
		w.version = event.Kv.Version
		w.skipped = false
	}
}

// lockQueue is a lock or an election. goClients[0] holds it from the start, and one client on each member waits for it.
// The waiters use the leases of the goClients, which outlast all faults. If a call leaves its key behind, it therefore
// blocks the queue forever.
type lockQueue struct {
	trial   *trial
	name    string
	acquire acquireFunc
	held    atomic.Bool
	waiting atomic.Int64 // calls that have not returned
}

type acquireFunc func(ctx context.Context, conn grpc.ClientConnInterface, name string, lease clientv3.LeaseID) error

func callLock(ctx context.Context, conn grpc.ClientConnInterface, name string, lease clientv3.LeaseID) error {
	request := &v3lockpb.LockRequest{Name: []byte(name), Lease: int64(lease)}
	_, err := v3lockpb.NewLockClient(conn).Lock(ctx, request, unchecked{})
	return err
}

func callCampaign(ctx context.Context, conn grpc.ClientConnInterface, name string, lease clientv3.LeaseID) error {
	request := &v3electionpb.CampaignRequest{Name: []byte(name), Lease: int64(lease)}
	_, err := v3electionpb.NewElectionClient(conn).Campaign(ctx, request, unchecked{})
	return err
}

// newLockQueue creates a lock or an election, and lets goClients[0] acquire it.
func (x *trial) newLockQueue(name string, acquire acquireFunc) *lockQueue {
	holder := x.goClients[0]
	nodetest.NoError(x.t, acquire(x.t.Context(), holder.ActiveConnection(), name, holder.lease))

	q := &lockQueue{
		trial:   x,
		name:    name,
		acquire: acquire,
	}
	q.held.Store(true)
	x.queues = append(x.queues, q)
	return q
}

// takeTurn waits for the lock with a single call, and then releases it for the next client.
func (q *lockQueue) takeTurn(checker clientChecker, conn grpc.ClientConnInterface) {
	x := q.trial
	lease := x.goClientOf(checker.only).lease

	q.waiting.Add(1)
	err := q.acquire(x.t.Context(), conn, q.name, lease)
	q.waiting.Add(-1)
	checker.checkEnd("wait for the "+q.name, err)

	if err == nil && q.held.Load() {
		x.violationf("%s has acquired the %s before its release", checker.name, q.name)
	}
	if err == nil || checker.memberHasStopped() { // as on etcd, a member that stops may leave the key behind
		q.leave(lease)
	}
}

// leave deletes the key of a lease through any member, as soon as the faults allow it.
func (q *lockQueue) leave(lease clientv3.LeaseID) {
	x := q.trial
	request := &pb.DeleteRangeRequest{Key: fmt.Appendf(nil, "%s/%x", q.name, lease)}
	for {
		_, err := pb.NewKVClient(x.goClients[0].ActiveConnection()).DeleteRange(x.t.Context(), request, unchecked{})
		if err == nil || !x.letTimePass(x.period()) {
			return
		}
	}
}

// releaseLocks makes goClients[0] release the locks, and resign from the elections, that it still holds.
func (x *trial) releaseLocks() {
	for _, q := range x.queues {
		if q.held.Swap(false) {
			x.requests.Go(func() { q.leave(x.goClients[0].lease) })
		}
	}
}

// checkLocksAreFree checks that every waiting call acquires its lock, and that a new call acquires it after them.
func (x *trial) checkLocksAreFree() {
	x.releaseLocks()
	w := x.goClients[0]
	lease := w.grant(time.Hour)

	for _, q := range x.queues {
		ctx, cancel := x.requestContext()
		err := q.acquire(ctx, w.ActiveConnection(), q.name, lease)
		cancel()

		if waiting := q.waiting.Load(); err != nil || waiting > 0 {
			x.violationf("after the faults, the %s is blocked, and %d calls still wait: %v", q.name, waiting, err)
			return
		}
	}
}
