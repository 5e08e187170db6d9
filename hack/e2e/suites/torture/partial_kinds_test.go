//go:build linux

package torture

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// kind is a client library, and the way in which it reaches the members. tableLegend describes each kind.
//
// A stream suffers only if it is on the affected member. If chance placed it, three runs on etcd would often all miss
// that member. So a kind begins with the same streams and leases on each member.
type kind string

const (
	goService kind = "Go, Service"
	goAll     kind = "Go, all endpoints"
	goProxy   kind = "Go, HAProxy"
	plainGRPC kind = "plain gRPC"
	plainHTTP kind = "HTTP"
	goSingle  kind = "Go, one endpoint"
	oneShot   kind = "one-shot gRPC"
)

func kinds() []kind {
	return []kind{goService, goAll, goProxy, plainGRPC, plainHTTP, goSingle, oneShot}
}

const (
	// comparedTTL is the default of `etcdctl lock`. It does not outlast every move, so only etcd bounds its losses.
	comparedTTL     = 10 * time.Second
	renewalInterval = comparedTTL / 3
	// Whether a lease survives depends on the time of its last renewal, so each holder has several, evenly spread.
	leasesPerHolder = 3
	// watchedPrefix has the puts of one witness. The events of all four would need too much CPU time.
	watchedPrefix = witnessPrefix + allEndpoints
)

// stubs are the services of the API, as one kind of client calls them.
type stubs struct {
	kv      pb.KVClient
	lease   pb.LeaseClient
	auth    pb.AuthClient
	lock    v3lockpb.LockClient
	options []grpc.CallOption
}

func plainStubs(conn grpc.ClientConnInterface) stubs {
	return stubs{
		kv:    pb.NewKVClient(conn),
		lease: pb.NewLeaseClient(conn),
		auth:  pb.NewAuthClient(conn),
		lock:  v3lockpb.NewLockClient(conn),
	}
}

// goStubs wait and retry as the methods of etcd's Go client do.
func goStubs(c *clientv3.Client) stubs {
	return stubs{
		kv:      clientv3.RetryKVClient(c),
		lease:   clientv3.RetryLeaseClient(c),
		auth:    clientv3.RetryAuthClient(c),
		lock:    v3lockpb.NewLockClient(c.ActiveConnection()),
		options: []grpc.CallOption{grpc.WaitForReady(true)},
	}
}

// callCycle is the number of methods that a caller uses. It is prime, so round robin sends each method to each member.
const callCycle = 7

// call makes the nth call of a cycle. No call depends on another, so a failure causes no further failures.
func (s stubs) call(ctx context.Context, n int, lockLease int64) (method string, err error) {
	name := "call-" + rand.Text()
	key := []byte(name)

	switch n % callCycle {
	case 0:
		_, err = s.kv.Put(ctx, &pb.PutRequest{Key: key}, s.options...)
		return "Put", err
	case 1:
		_, err = s.auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}, s.options...)
		return "RoleAdd", err
	case 2:
		_, err = s.kv.Range(ctx, &pb.RangeRequest{Key: key}, s.options...)
		return "Range", err
	case 3:
		_, err = s.lock.Lock(ctx, &v3lockpb.LockRequest{Name: key, Lease: lockLease}, s.options...)
		return "Lock", err
	case 4:
		put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}
		_, err = s.kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{put}}, s.options...)
		return "Txn", err
	case 5:
		_, err = s.lease.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(trialTimeout / time.Second)}, s.options...)
		return "Grant", err
	default:
		_, err = s.kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key}, s.options...)
		return "Delete", err
	}
}

// caller records the calls of one client.
type caller struct {
	kind  kind
	mu    sync.Mutex
	calls []request // in the order of their ends
}

// servedSince reports whether a call that began after a time has succeeded.
func (c *caller) servedSince(since time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !firstSuccess(c.calls, since).IsZero()
}

// addCaller begins a call at each interval, for as long as the witnesses send requests.
func (x *trial) addCaller(ctx context.Context, k kind, s stubs, interval time.Duration) {
	c := &caller{kind: k}
	x.callers = append(x.callers, c)
	number := len(x.callers)

	send := func(n int) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()

		r := request{began: time.Now()}
		if method, err := s.call(ctx, n, x.lockLease); err != nil {
			x.events.add("%s #%d: %s failed after %s: %v", k, number, method, seconds(time.Since(r.began)), err)
		} else {
			r.revision = anyRevision
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		r.ended = time.Now()
		c.calls = append(c.calls, r)
	}

	x.requests.Go(func() {
		next := number
		for range ticks(x.sending, interval) {
			n := next
			next++
			x.requests.Go(func() { send(n) })
		}
	})
}

// stream records a watch or a stream of renewals. Every kind of client but oneShot opens it again whenever it ends.
type stream struct {
	kind kind

	mu       sync.Mutex
	ends     []time.Time         // including failed attempts to open it again
	watched  map[int64]time.Time // when the event of each revision arrived; nil for renewals
	revision int64               // of the last event
	asked    time.Time           // when the unanswered renewal was sent, or zero
	waited   time.Duration       // the longest time that a renewal has taken
}

func (x *trial) addStream(s *stream) *stream {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.streams = append(x.mu.streams, s)
	return s
}

// awaits reports whether s is a watch that has never ended, and has not reached a revision yet.
func (s *stream) awaits(revision int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.watched != nil && len(s.ends) == 0 && s.revision < revision
}

func (s *stream) recordEnd() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ends = append(s.ends, time.Now())
}

func (s *stream) recordEvents(events []*mvccpb.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, event := range events {
		s.revision = event.Kv.ModRevision
		s.watched[s.revision] = time.Now()
	}
}

// recordWait records the time until done is called.
func (s *stream) recordWait() (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = time.Now()

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.waited = max(s.waited, time.Since(s.asked))
		s.asked = time.Time{}
	}
}

// watchFunc watches watchedPrefix after s.revision and records the events in s, until the watch ends.
type watchFunc func(ctx context.Context, s *stream) error

func watchRequest(s *stream) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key:           []byte(watchedPrefix),
		RangeEnd:      []byte(clientv3.GetPrefixRangeEnd(watchedPrefix)),
		StartRevision: s.revision + 1,
	}}}
}

// addWatch keeps a watch open until ctx ends. A oneShot client opens it only once.
func (x *trial) addWatch(ctx context.Context, k kind, watch watchFunc) {
	s := x.addStream(&stream{kind: k, watched: map[int64]time.Time{}})
	x.work.Go(func() {
		for range ticks(ctx, requestInterval) {
			err := watch(ctx, s)
			x.events.add("%s: a watch has ended: %v", k, err)
			s.recordEnd()
			if k == oneShot {
				return
			}
		}
	})
}

// goWatch ends only when the application would notice. etcd's client resumes a broken stream by itself.
func goWatch(c *clientv3.Client) watchFunc {
	return func(ctx context.Context, s *stream) (err error) {
		for response := range c.Watch(ctx, watchedPrefix, clientv3.WithPrefix(), clientv3.WithRev(s.revision+1)) {
			s.recordEvents(response.Events)
			err = response.Err()
		}
		return err
	}
}

// holder grants a lease of comparedTTL, and renews it for the rest of the trial.
type holder func(ctx context.Context) error

func (x *trial) goHolder(k kind, c *clientv3.Client) holder {
	return func(ctx context.Context) error {
		return x.keepAlive(ctx, c, comparedTTL, heldLease{kind: k})
	}
}

// plainHolder renews one lease at a time, and repeats a failed renewal after requestInterval.
func (x *trial) plainHolder(k kind, renew func(ctx context.Context, id int64) error) holder {
	var oneAtATime sync.Mutex
	renewed := func(ctx context.Context, id int64) (sent time.Time, ok bool) {
		oneAtATime.Lock()
		defer oneAtATime.Unlock()

		sent = time.Now()
		err := renew(ctx, id)
		if err != nil {
			x.events.add("%s: a renewal of %x failed: %v", k, id, err)
		}
		return sent, err == nil
	}

	return func(ctx context.Context) error {
		lease, err := x.witnesses[x.index(roleL)].client.Grant(ctx, int64(comparedTTL/time.Second))
		if err != nil {
			return fmt.Errorf("grant a lease: %w", err)
		}

		overdue := new(atomic.Bool)
		x.addLease(heldLease{id: lease.ID, kind: k, overdue: overdue})
		x.work.Go(func() {
			previous := time.Now()
			for range ticks(ctx, renewalInterval) {
				sent, ok := renewed(ctx, int64(lease.ID))
				for !ok && ctx.Err() == nil {
					pause(ctx, requestInterval)
					sent, ok = renewed(ctx, int64(lease.ID))
				}

				if gap := time.Since(previous); gap > comparedTTL {
					x.events.add("%s: %x had no confirmed renewal for %s", k, lease.ID, seconds(gap))
					overdue.Store(true)
				}
				previous = sent
			}
		})
		return nil
	}
}

// spreadLeases gives leasesPerHolder leases to each holder.
func spreadLeases(ctx context.Context, holders []holder) error {
	var grants errgroup.Group
	for round := range leasesPerHolder {
		if round > 0 {
			pause(ctx, renewalInterval/leasesPerHolder)
		}
		for _, hold := range holders {
			grants.Go(func() error { return hold(ctx) })
		}
	}
	return grants.Wait()
}

// startKinds starts the clients that a fixed row has beside its witnesses.
func (x *trial) startKinds(ctx context.Context) error {
	all, allErr := x.connect(x.group.URLs())
	plain, plainErr := x.connectPlain(x.group.Members)
	config, configErr := x.group.ClientTLS("root")
	if err := errors.Join(allErr, plainErr, configErr); err != nil {
		return err
	}

	var holders []holder
	for i := range x.size() {
		proxied, proxyErr := x.connectThroughProxy(ctx, i)
		watch, watchErr := x.plainWatch(ctx, plain, i)
		renew, renewErr := x.plainRenewals(ctx, plain, i)
		if err := errors.Join(proxyErr, watchErr, renewErr); err != nil {
			return err
		}

		x.addWatch(ctx, goProxy, goWatch(proxied))
		x.addWatch(ctx, plainGRPC, watch)
		x.addWatch(ctx, plainHTTP, x.newHTTPClient(config, i).watch)

		x.addCaller(ctx, goProxy, goStubs(proxied), 2*requestInterval)
		x.addCaller(ctx, plainHTTP, plainStubs(x.newHTTPClient(config, i)), 4*requestInterval)

		holders = append(holders,
			x.goHolder(goService, x.witnesses[i].client),
			x.goHolder(goProxy, proxied),
			x.plainHolder(plainGRPC, renew),
			x.plainHolder(plainHTTP, x.newHTTPClient(config, i).renew),
		)
	}

	// With this order, the stored results of these clients begin with L and F in every run.
	for _, r := range onAll {
		singles, err := x.startSingles(ctx, x.index(r))
		if err != nil {
			return err
		}
		holders = append(holders, singles...)
	}

	x.addCaller(ctx, goAll, goStubs(all), 2*requestInterval)
	x.addCaller(ctx, plainGRPC, plainStubs(plain), 2*requestInterval)
	return spreadLeases(ctx, holders)
}
