package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

const (
	// maxPuts is how many puts a witness sends at most while the faults last.
	maxPuts = 100
	// txnOps is the most that a transaction may have.
	txnOps = 128
	// largeValue is close to the limit of a request.
	largeValue = 1_400_000
)

// witness is etcd's Go client with a watch and a renewed lease. It judges every attempt of a call, also those that the
// client repeats by itself, because other clients would not.
type witness struct {
	*clientv3.Client
	trial   *trial
	name    string
	lease   clientv3.LeaseID
	writes  atomic.Int64
	watched atomic.Int64 // the revision of the last event
	version int64        // of the key in that event
}

func (x *trial) newWitness(name string, members ...string) *witness {
	w := &witness{trial: x, name: "the client of " + name}
	host := x.cluster.Network.Host(w.name)
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if host.Dials() >= len(members) && x.isMild() {
			x.violate("%s has lost a connection", w.name)
		}
		return host.Dial(ctx, "tcp", address)
	}

	config := clientv3.Config{
		Logger: zap.NewNop(),
		// The client gives up a lease whose first renewal takes longer than this.
		DialTimeout: x.renewedTTL(),
		DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(dial),
			grpc.WithChainUnaryInterceptor(w.judgeRequest),
			grpc.WithChainStreamInterceptor(w.judgeStream),
		},
	}
	for _, member := range members {
		config.Endpoints = append(config.Endpoints, x.cluster.Member(member).ClientAddress())
	}

	var err error
	w.Client, err = clientv3.New(config)
	nodetest.NoError(x.t, err)
	x.t.Cleanup(func() { w.Close() })

	w.lease = w.grant(x.renewedTTL())
	x.work.Go(w.renew)
	x.work.Go(w.watch)
	return w
}

func (x *trial) witnessOf(member string) *witness {
	return x.witnesses[1+slices.Index(x.names, member)]
}

// renewedTTL returns a TTL that outlasts the faults. A fault may begin when a third of the TTL has passed. Renewals
// need no disk, so only a faulty link requires a long TTL.
func (s scenario) renewedTTL() time.Duration {
	outage := 3*s.period() + s.sharedWait()
	if s.losesHeartbeats() {
		outage = time.Duration(s.times)*s.length + recoveryPeriods*s.period() + s.sharedWait()
	}
	return outage*3/2 + time.Second
}

func (w *witness) grant(ttl time.Duration) clientv3.LeaseID {
	lease, err := w.Grant(w.trial.t.Context(), int64(ttl/time.Second))
	nodetest.NoError(w.trial.t, err)
	return lease.ID
}

func (w *witness) renew() {
	renewals, err := w.KeepAlive(w.trial.t.Context(), w.lease)
	for range renewals {
	}
	w.trial.violate("%s has lost its lease: %v", w.name, err)
}

// renewOnce renews a lease that may have a checkpoint.
func (w *witness) renewOnce(lease clientv3.LeaseID) {
	x := w.trial
	ctx, cancel := context.WithTimeout(x.t.Context(), 2*x.renewedTTL())
	defer cancel()

	if _, err := w.KeepAliveOnce(ctx, lease); err != nil {
		x.violate("the renewal of a long lease fails: %v", err)
	}
}

// watch follows the key of the witness, and opens a new stream whenever one ends. Client.Watch does the same, but it
// waits on a global channel, which stops virtual time.
func (w *witness) watch() {
	x := w.trial
	for x.letTimePass(x.heartbeat) {
		request := &pb.WatchCreateRequest{Key: []byte("small/" + w.name), StartRevision: w.watched.Load() + 1}
		stream, err := pb.NewWatchClient(w.ActiveConnection()).Watch(x.t.Context(), grpc.WaitForReady(true))
		if err == nil {
			err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})
		}

		for err == nil {
			var response *pb.WatchResponse
			response, err = stream.Recv()
			w.checkEvents(response)
		}
	}
}

// checkEvents checks that no event is missing or repeated: each put raises the version of the key by one.
func (w *witness) checkEvents(response *pb.WatchResponse) {
	if response.GetCanceled() {
		w.trial.violate("the watch of %s was canceled: %s", w.name, response.CancelReason)
	}

	for _, event := range response.GetEvents() {
		w.version++
		if event.Kv.Version != w.version {
			w.trial.violate("%s watches version %d instead of %d", w.name, event.Kv.Version, w.version)
		}
		w.watched.Store(event.Kv.ModRevision)
	}
}

// sendRequests begins puts and lists at a steady rate, whether or not the earlier ones have ended.
func (w *witness) sendRequests(sending context.Context) {
	x := w.trial
	interval := max(x.period()/2, x.duration/maxPuts)
	put := clientv3.OpPut("small/"+w.name, string(nodetest.Incompressible(x.putBytes)))

	for i := 0; wait.Sleep(sending, interval/2+rand.N(interval)) == nil; i++ {
		list := clientv3.OpGet("small/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if i%10 == 9 {
			list = clientv3.OpGet("large/", clientv3.WithPrefix())
		}
		x.requests.Go(func() { w.send(put) })
		x.requests.Go(func() { w.send(list) })
	}
}

// send sends a request. judgeRequest sees its result.
func (w *witness) send(op clientv3.Op) {
	x := w.trial
	ctx, cancel := context.WithTimeout(x.t.Context(), 3*recoveryPeriods*x.period())
	defer cancel()
	_, _ = w.Do(ctx, op)
}

// sendHeavyRequests writes that many bytes, and then replaces and deletes them, asking for the previous values.
func (w *witness) sendHeavyRequests(bytes int) {
	for left := bytes; left > 0; left -= largeValue {
		w.send(clientv3.OpPut(fmt.Sprint("heavy/", left), strings.Repeat("v", min(left, largeValue))))
	}
	w.send(clientv3.OpPut(fmt.Sprint("heavy/", bytes), "", clientv3.WithPrevKV()))
	w.send(clientv3.OpDelete("heavy/", clientv3.WithPrefix(), clientv3.WithPrevKV()))
}

// judgeRequest is a grpc.UnaryClientInterceptor.
func (w *witness) judgeRequest(
	ctx context.Context,
	method string,
	request, response any,
	conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	x := w.trial
	if method != pb.KV_Range_FullMethodName {
		w.writes.Add(1)
	}

	began := time.Now()
	err := invoke(ctx, method, request, response, conn, options...)
	took := time.Since(began)

	// Without a fault of disks or links, a request waits at most for the next tick.
	explained := time.Duration(x.times)*x.localWait() + x.sharedWait() + 2*x.heartbeat
	if x.localWait() > 0 {
		explained += 2 * x.election
	}
	if x.has(heavyRequest) {
		explained += x.sharedWait() // a large entry before it may fill the window for replication
	}

	timedOut := errors.Is(err, rpctypes.ErrGRPCTimeout)
	noLeader := errors.Is(err, rpctypes.ErrGRPCNoLeader)
	switch {
	case method == pb.Lease_LeaseRevoke_FullMethodName: // see abandonLease
	case method == v3lockpb.Lock_Lock_FullMethodName: // see checkClientsAreServed
	case (err == nil || timedOut || noLeader) && x.electionSince(began):
	case noLeader:
		x.violate("%s of %s fails with %v, although there is a leader", method, w.name, err)
	case !x.isMild():
	case err != nil && strings.Contains(err.Error(), "database space exceeded") && x.has(fullDisk):
	case err != nil:
		x.violate("%s of %s fails after %v: %v", method, w.name, took, err)
	case took > explained && !x.losesHeartbeats():
		x.violate("%s of %s takes %v, of which the faults explain %v", method, w.name, took, explained)
	}
	return err
}

// judgeStream is a grpc.StreamClientInterceptor.
func (w *witness) judgeStream(
	ctx context.Context,
	description *grpc.StreamDesc,
	conn *grpc.ClientConn,
	method string,
	open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	sent, _ := metadata.FromOutgoingContext(ctx)
	requiresLeader := len(sent.Get(rpctypes.MetadataRequireLeaderKey)) > 0

	ended := grpc.OnFinish(func(err error) {
		asRequested := ctx.Err() != nil || (requiresLeader && errors.Is(err, rpctypes.ErrGRPCNoLeader))
		if err != nil && !asRequested && w.trial.isMild() {
			w.trial.violate("the stream %s of %s has ended: %v", method, w.name, err)
		}
	})
	return open(ctx, description, conn, method, append(options, ended)...)
}

// putKeys writes keys that begin with a prefix.
func (x *trial) putKeys(prefix string, count, valueBytes int, options ...clientv3.OpOption) {
	var puts []clientv3.Op
	for i := range count {
		puts = append(puts, clientv3.OpPut(fmt.Sprint(prefix, i), strings.Repeat("v", valueBytes), options...))
	}
	for batch := range slices.Chunk(puts, txnOps) {
		nodetest.Expect(x.t, nil)(x.witnesses[0].Txn(x.t.Context()).Then(batch...).Commit())
	}
}

// abandonLease grants a lease that is never renewed. Once it is overdue, a revocation by hand must not find it.
func (x *trial) abandonLease() {
	w := x.witnesses[0]
	lease := w.grant(x.abandonedTTL)
	granted := time.Now()
	x.putKeys(strings.Repeat("k", leasedKeyBytes), x.leasedKeys, 0, clientv3.WithLease(lease))

	x.requests.Go(func() {
		for time.Since(granted) < x.latestExpiry() {
			if !x.letTimePass(x.period()) {
				return
			}
		}

		// Any other error means that an expiry could not work either, as on a full disk.
		overdue := time.Since(granted)
		revocation := &pb.LeaseRevokeRequest{ID: int64(lease)}
		_, err := pb.NewLeaseClient(w.ActiveConnection()).LeaseRevoke(x.t.Context(), revocation)
		if err == nil && overdue >= x.latestExpiry() {
			x.violate("the abandoned lease still exists after %v", overdue)
		}
	})
}

// latestExpiry returns the bound of docs/concepts/guarantees.md for what has happened so far. A leader that cannot
// commit counts as no leader.
func (x *trial) latestExpiry() time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()

	withoutLeader := x.mu.leaderless + time.Duration(x.times)*x.localWait() + x.sharedWait()
	return 2*x.abandonedTTL + withoutLeader + time.Duration(len(x.mu.elections))*(x.abandonedTTL+x.election)
}

// lockQueue is a lock that the first witness holds, and for which all others wait.
type lockQueue struct {
	held    []byte
	results chan error
}

func (x *trial) queueForLock() lockQueue {
	held, err := x.witnesses[0].lock()
	nodetest.NoError(x.t, err)

	q := lockQueue{held: held, results: make(chan error, x.size)}
	for _, w := range x.witnesses[1:] {
		x.work.Go(func() {
			key, err := w.lock()
			if err == nil {
				_, err = w.Delete(x.t.Context(), string(key))
			}
			q.results <- err
		})
	}

	x.letTimePass(x.period()) // until all have their keys
	return q
}

func (w *witness) lock() (key []byte, err error) {
	request := &v3lockpb.LockRequest{Name: []byte("lock"), Lease: int64(w.lease)}
	response, err := v3lockpb.NewLockClient(w.ActiveConnection()).Lock(w.trial.t.Context(), request)
	return response.GetKey(), err
}

// checkClientsAreServed checks that each witness can write, sees that write, and gets the lock.
func (x *trial) checkClientsAreServed(locks lockQueue) {
	ctx, cancel := context.WithTimeout(x.t.Context(), nodetest.Timeout*(x.period()/time.Second))
	defer cancel()

	for _, w := range x.witnesses {
		response, err := w.Put(ctx, "small/"+w.name, "last", clientv3.WithLease(w.lease))
		if err != nil {
			x.violate("after the faults, a put of %s fails: %v", w.name, err)
			return
		}

		x.letTimePass(x.period())
		if w.watched.Load() != response.Header.Revision {
			x.violate("after the faults, the watch of %s misses its put", w.name)
		}
	}

	if !x.isMild() {
		return // a call that was sent away has left its key in the queue
	}
	nodetest.Expect(x.t, nil)(x.witnesses[0].Delete(ctx, string(locks.held)))
	for range x.size {
		select {
		case err := <-locks.results:
			if err != nil {
				x.violate("a waiting Lock call has failed: %v", err)
			}
		case <-ctx.Done():
			x.violate("a Lock call still waits")
		}
	}
}
