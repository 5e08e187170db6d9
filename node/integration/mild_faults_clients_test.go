package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/replication/wait"
)

const (
	// maxPuts is how many puts a witness sends at most while the faults last.
	maxPuts = 100
	// txnOps is the most that a transaction may have.
	txnOps = 128
	// largeValue is close to the limit of a request.
	largeValue = 1_400_000
	// shortLeases is how many leases with the shortTTL all clients hold together.
	shortLeases = 36
	// returnTime is how soon a client with a single endpoint must write again after its member has become ready.
	returnTime = 2 * time.Second
)

// witness is etcd's Go client with a watch and a renewed lease.
type witness struct {
	*clientv3.Client
	judge
	lease   clientv3.LeaseID
	watcher *watcher
}

func (x *trial) newGoClient(j judge, ttl time.Duration, endpoints ...string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints,
		Logger:    zap.NewNop(),
		// The client gives up a lease whose first renewal takes longer than this.
		DialTimeout: ttl,
		DialOptions: j.dialOptions(),
	})
	nodetest.NoError(x.t, err)

	x.t.Cleanup(func() { client.Close() })
	return client
}

func (x *trial) newWitness(j judge, endpoints ...string) *witness {
	w := &witness{Client: x.newGoClient(j, x.renewedTTL(), endpoints...), judge: j}
	w.watcher = &watcher{client: j, key: "small/" + j.name}
	w.lease = w.grant(x.renewedTTL())
	x.work.Go(func() { j.renew(w.Client, w.lease) })
	x.work.Go(w.watch)
	return w
}

func (x *trial) witnessOf(member string) *witness {
	return x.witnesses[1+slices.Index(x.names, member)]
}

// renewedTTL returns a TTL that outlasts the faults. A fault may begin when a third of the TTL has passed. Renewals
// need no disk, so only a faulty link or a stopped member requires a long TTL.
func (s scenario) renewedTTL() time.Duration {
	outage := 3*s.period() + s.sharedWait()
	if s.losesHeartbeats() {
		outage = time.Duration(s.times)*s.length + recoveryPeriods*s.period() + s.sharedWait()
	}
	if s.hasOperation() {
		outage = s.length + s.startTimeout()
	}
	return outage*3/2 + time.Second
}

// shortTTL is the default of `etcdctl lock`, 10 s, for the default election timeout.
//
// If a leader stops, a renewal may need 13 round trips: three each for the batch before it, for the attempt that the
// stop interrupts and for the repetition, and four for the election. They must fit into two thirds of the TTL, which is
// longer than the default from a round trip of 0.5 s on.
//
// If a member loses its links while all links are slow, the same nine round trips are needed without the election. It
// also takes four periods to notice the fault and to open another stream. Where that exceeds the default, the lease
// must outlast a request timeout, because the renewals of longer leases do not end early.
func (s scenario) shortTTL() time.Duration {
	ttl := 10 * s.period()
	if s.shared.kind != slowLink {
		return ttl
	}

	var renewal time.Duration
	roundTrip := 2 * s.shared.delay
	switch {
	case s.hasOperation() && s.on != onFollower:
		renewal = 13 * roundTrip
	case s.losesHeartbeats() && 9*roundTrip+4*s.period() > ttl*2/3:
		renewal = 9*roundTrip + 8*s.period()
	}
	return max(ttl, (renewal * 3 / 2).Round(time.Second))
}

// keepsShortLeases reports whether a majority of the members has working links, and soon a leader.
func (s scenario) keepsShortLeases() bool {
	onMinority := s.on != onAll && s.size >= 3 && s.shared.kind != lossyLink
	electsLate := s.on == onLeader && s.has(fullDisk) // a member without space lets the others campaign first
	return !s.losesHeartbeats() || (onMinority && !electsLate)
}

// holdShortLeases starts a Go client with all endpoints for each member, which has its stream of renewals there. The
// leases are granted over one interval between renewals, so a fault begins at the worst moment for one of them.
func (x *trial) holdShortLeases() {
	var judges []judge
	var clients []*clientv3.Client
	for i, name := range x.names {
		j := judge{trial: x, name: "the holder of short leases at " + name, hasShortLeases: true}
		judges = append(judges, j)
		clients = append(clients, x.newGoClient(j, x.shortTTL(), x.endpoints[i]))
	}

	for i := range shortLeases {
		lease := x.witnesses[0].grant(x.shortTTL())
		x.work.Go(func() { judges[i%x.size].renew(clients[i%x.size], lease) })
		x.letTimePass(x.shortTTL() / 3 / shortLeases)
	}

	for _, client := range clients {
		client.SetEndpoints(x.endpoints...)
	}
}

func (w *witness) grant(ttl time.Duration) clientv3.LeaseID {
	lease, err := w.Grant(w.trial.t.Context(), int64(ttl/time.Second))
	nodetest.NoError(w.trial.t, err)
	return lease.ID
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
	for w.trial.letTimePass(w.trial.heartbeat) {
		_ = w.watcher.follow(w.ActiveConnection()) // the judge sees the error
	}
}

// repeat begins calls at a steady rate until sending ends, whether or not the earlier calls have ended.
func (x *trial) repeat(sending context.Context, call func(ctx context.Context, i int)) {
	interval := max(x.period()/2, x.duration/maxPuts)
	x.requests.Go(func() {
		for i := 0; wait.Sleep(sending, interval/2+rand.N(interval)) == nil; i++ {
			x.requests.Go(func() {
				ctx, cancel := x.requestContext()
				defer cancel()
				call(ctx, i)
			})
		}
	})
}

func (x *trial) requestContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(x.t.Context(), 3*recoveryPeriods*x.period())
}

// startRequests sends puts and lists until sending ends.
func (w *witness) startRequests(sending context.Context) {
	x := w.trial
	put := clientv3.OpPut(w.watcher.key, string(nodetest.Incompressible(x.putBytes)))

	x.repeat(sending, func(ctx context.Context, i int) {
		list := clientv3.OpGet("small/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if i%10 == 9 {
			list = clientv3.OpGet("large/", clientv3.WithPrefix())
		}
		x.requests.Go(func() { w.send(put) })
		_, _ = w.Do(ctx, list)
	})
}

// send sends a request. The judge sees its result.
func (w *witness) send(op clientv3.Op) {
	ctx, cancel := w.trial.requestContext()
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
		_, err := pb.NewLeaseClient(w.ActiveConnection()).LeaseRevoke(x.t.Context(), revocation, unjudged{})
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

// compact discards the history before the current revision, if the faults allow it.
func (w *witness) compact() {
	ctx, cancel := w.trial.requestContext()
	defer cancel()

	if response, err := w.Get(ctx, w.watcher.key); err == nil {
		_, _ = w.Compact(ctx, response.Header.Revision)
	}
}

// checkReturn checks that a witness with a single endpoint writes again soon after its member has recovered. gRPC's
// backoff grows with each failed connection, so a member that only closed them would keep the client away for minutes.
func (w *witness) checkReturn(member *nodetest.Member) {
	x := w.trial
	ctx, cancel := x.requestContext()
	defer cancel()

	var written atomic.Bool
	x.requests.Go(func() {
		for !written.Load() && wait.Sleep(ctx, returnTime/20) == nil {
			_, err := w.Put(ctx, w.watcher.key, "back")
			written.Store(err == nil)
		}
	})

	lastUnready := time.Now()
	for !written.Load() && wait.Sleep(ctx, returnTime/20) == nil {
		if member.Readiness.UnreadyReason() != "" {
			lastUnready = time.Now()
		}
	}
	if took := time.Since(lastUnready); took > returnTime+x.sharedWait() {
		x.violate("%s could not write for %v after its member was ready", w.name, took)
	}
}

// checkClientsAreServed checks that each witness can write, and sees that write.
func (x *trial) checkClientsAreServed() {
	ctx, cancel := context.WithTimeout(x.t.Context(), nodetest.Timeout*(x.period()/time.Second))
	defer cancel()

	for _, w := range x.witnesses {
		response, err := w.Put(ctx, w.watcher.key, "last", clientv3.WithLease(w.lease))
		if err != nil {
			x.violate("after the faults, a put of %s fails: %v", w.name, err)
			return
		}

		x.letTimePass(x.period())
		if w.watcher.revision.Load() != response.Header.Revision {
			x.violate("after the faults, the watch of %s misses its put", w.name)
		}
	}
}
