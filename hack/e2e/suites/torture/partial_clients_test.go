//go:build linux

package torture

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// The light load of each client. Requests begin at a fixed rate, whether or not the earlier ones have ended. Otherwise
// a client would send the fewest requests while they fail.
const (
	requestInterval = 500 * time.Millisecond
	requestTimeout  = 5 * time.Second
	witnessBytes    = 2000 // more than one packet, so that a put meets an MTU black hole
	witnessTTL      = 15 * time.Second
	witnessPrefix   = "witness/"
)

// The keep-alive settings of all clients, as in docs/get-started/connect.md. gRPC allows no shorter interval.
const (
	keepAliveTime    = 10 * time.Second
	keepAliveTimeout = 3 * time.Second
)

// allEndpoints is the name of the witness that knows all members.
const allEndpoints = "client of all"

// anyRevision marks the success of a call whose revision does not matter.
const anyRevision = -1

// request is a call that has ended.
type request struct {
	began       time.Time
	ended       time.Time
	revision    int64  // 0 if it failed
	term        uint64 // in which a put has succeeded, or 0
	noEndpoints bool   // no member was ready when it ended
}

func (r request) failed() bool { return r.revision == 0 }

// firstSuccess returns the end of the first successful request that began after a time, or zero if there is none.
func firstSuccess(requests []request, since time.Time) time.Time {
	for _, r := range requests {
		if r.began.After(since) && !r.failed() {
			return r.ended
		}
	}
	return time.Time{}
}

// lastRevision returns the highest revision of the requests.
func lastRevision(requests []request) (last int64) {
	for _, r := range requests {
		last = max(last, r.revision)
	}
	return last
}

// witness is a client that records the service that it gets: it puts, gets, watches the puts of all witnesses, and
// renews a lease.
type witness struct {
	name   string
	client *clientv3.Client
	calls  callRecorder

	stream           // its watch; the mutex also guards the requests
	puts   []request // in the order of their ends
	gets   []request
}

// connect returns a client that is closed at the end of the trial.
func (x *trial) connect(endpoints []string, options ...grpc.DialOption) (*clientv3.Client, error) {
	config, err := x.group.ClientTLS("root")
	if err != nil {
		return nil, err
	}

	c, err := clientv3.New(clientv3.Config{
		Endpoints:            endpoints,
		TLS:                  config,
		DialTimeout:          waitLimit,
		DialKeepAliveTime:    keepAliveTime,
		DialKeepAliveTimeout: keepAliveTimeout,
		DialOptions:          options,
		Logger:               zap.NewNop(),
	})
	if err == nil {
		x.clients = append(x.clients, c)
	}
	return c, err
}

// connectTo returns a client behind the Service that starts on member i.
func (x *trial) connectTo(i int) (*clientv3.Client, error) {
	return x.connect(x.group.URLs()[i:i+1], grpc.WithContextDialer(x.service.dialer()))
}

// addWitness starts a witness, which runs until ctx ends.
func (x *trial) addWitness(ctx context.Context, name string, endpoints []string, options ...grpc.DialOption) error {
	w := &witness{name: name, stream: stream{kind: goService, watched: map[int64]time.Time{}}}
	if name == allEndpoints {
		w.kind = goAll
	}
	w.calls = callRecorder{name: name, events: &x.events}
	c, err := x.connect(endpoints, append(options, grpc.WithStatsHandler(&w.calls))...)
	if err != nil {
		return err
	}
	w.client = c
	if err := x.keepAlive(ctx, c, x.scaled(witnessTTL), heldLease{kind: w.kind, bounded: true}); err != nil {
		return err
	}

	x.witnesses = append(x.witnesses, w)
	x.work.Go(func() { x.watch(ctx, w) })
	x.requests.Go(func() {
		key := witnessPrefix + name
		for range ticks(x.sending, x.witnessInterval()) {
			x.requests.Go(func() { x.send(ctx, w, clientv3.OpPut(key, randomValue(witnessBytes))) })
			x.requests.Go(func() { x.send(ctx, w, clientv3.OpGet(key)) })
		}
	})
	return nil
}

// send sends a put or a get, and records it.
func (x *trial) send(ctx context.Context, w *witness, op clientv3.Op) {
	ctx, cancel := context.WithTimeout(ctx, x.requestTimeout())
	defer cancel()

	acknowledged := x.acknowledged.Load()
	r := request{began: time.Now()}
	response, err := w.client.Do(ctx, op)
	switch {
	case err != nil:
		x.events.add("%s: put=%v failed after %s: %v", w.name, op.IsPut(), seconds(time.Since(r.began)), err)
	case op.IsPut():
		r.revision = response.Put().Header.Revision
		r.term = response.Put().Header.RaftTerm
		x.acknowledged.Store(r.revision)
	default:
		r.revision = response.Get().Header.Revision
		if r.revision < acknowledged {
			x.miss("stale read")
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	r.ended = time.Now()
	r.noEndpoints = len(x.service.endpoints()) == 0
	if op.IsPut() {
		w.puts = append(w.puts, r)
	} else {
		w.gets = append(w.gets, r)
	}
}

// watch records events until ctx ends. Each put raises the version of its key by one, so a missing or repeated event
// shows in the versions. The watch does not require a leader, which is the client's default.
func (x *trial) watch(ctx context.Context, w *witness) {
	versions := map[string]int64{}
	for response := range w.client.Watch(ctx, witnessPrefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
		if err := response.Err(); err != nil {
			x.events.add("%s: watch: %v", w.name, err)
		}
		for _, event := range response.Events {
			key := string(event.Kv.Key)
			if event.Kv.Version != versions[key]+1 {
				x.miss("gap in a watch")
			}
			versions[key] = event.Kv.Version
		}
		w.recordEvents(response.Events)
	}
	if ctx.Err() == nil {
		w.recordEnd()
		x.miss("a watch was canceled")
	}
}

// status returns the status of the member to which the witness is connected. Client.Status would open a connection.
func (w *witness) status(ctx context.Context) (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(w.client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
}

// servedSince reports whether a put and a get that began after a time have succeeded.
func (w *witness) servedSince(since time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !firstSuccess(w.puts, since).IsZero() && !firstSuccess(w.gets, since).IsZero()
}

func (w *witness) hasWatched(revision int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, ok := w.watched[revision]
	return ok
}

// holdLease lets a client behind the Service hold a lease that the bounds protect.
func (x *trial) holdLease(ctx context.Context, c *clientv3.Client, ttl time.Duration) error {
	return x.keepAlive(ctx, c, ttl, heldLease{kind: goService, bounded: true})
}

// keepAlive grants a lease and renews it for the rest of the trial. held says how the lease is counted.
func (x *trial) keepAlive(ctx context.Context, c *clientv3.Client, ttl time.Duration, held heldLease) error {
	lease, err := c.Grant(ctx, int64(ttl/time.Second))
	if err != nil {
		return fmt.Errorf("grant a lease: %w", err)
	}

	// With a context that can end, the client starts a goroutine for each lease. Closing the client ends the renewals.
	held.renewals, err = c.KeepAlive(context.WithoutCancel(ctx), lease.ID)
	if err != nil {
		return err
	}

	held.id = lease.ID
	x.addLease(held)
	return nil
}

func (x *trial) addLease(held heldLease) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.leases = append(x.mu.leases, held)
}

// heldLease is a lease that a client renews.
type heldLease struct {
	id       clientv3.LeaseID
	renewals <-chan *clientv3.LeaseKeepAliveResponse // closed when the client gives up; nil if it never does
	kind     kind
	bounded  bool // its loss misses a bound, whatever happens on etcd
	// overdue means that no renewal was confirmed for a whole TTL. It is nil, except with a client that keeps trying.
	overdue *atomic.Bool
}

// givenUp reports whether the client has stopped renewing: the lease has expired, or no renewal was confirmed within
// its TTL.
func (l heldLease) givenUp() bool {
	for {
		select {
		case _, open := <-l.renewals:
			if !open {
				return true
			}
		default:
			return false
		}
	}
}

// callRecorder is a stats.Handler. It sees what etcd's client hides by retrying: closed connections, ended streams and
// failed attempts.
type callRecorder struct {
	name   string
	events *journal
	opened atomic.Int64 // connections that have completed their TLS handshake
	closed atomic.Int64

	mu     sync.Mutex
	failed []failedCall
}

// failedCall is an attempt of a request that has failed, or the end of a call that should last.
type failedCall struct {
	interval
	method string
	err    error
}

// lasts reports whether the witnesses keep their calls of a method open for the whole trial.
func lasts(method string) bool {
	return method == pb.Watch_Watch_FullMethodName ||
		method == pb.Lease_LeaseKeepAlive_FullMethodName ||
		method == v3lockpb.Lock_Lock_FullMethodName
}

type methodKey struct{}

func (c *callRecorder) TagConn(ctx context.Context, info *stats.ConnTagInfo) context.Context {
	c.opened.Add(1)
	c.events.add("%s: connected to %s", c.name, info.RemoteAddr)
	return ctx
}

func (c *callRecorder) HandleConn(_ context.Context, event stats.ConnStats) {
	if _, ok := event.(*stats.ConnEnd); ok {
		c.closed.Add(1)
		c.events.add("%s: a connection has ended", c.name)
	}
}

func (*callRecorder) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	return context.WithValue(ctx, methodKey{}, info.FullMethodName)
}

func (c *callRecorder) HandleRPC(ctx context.Context, event stats.RPCStats) {
	method, _ := ctx.Value(methodKey{}).(string)
	end, ok := event.(*stats.End)
	if !ok || (end.Error == nil && !lasts(method)) {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = append(c.failed, failedCall{
		interval: interval{from: end.BeginTime, to: end.EndTime},
		method:   method,
		err:      end.Error,
	})
}

func (c *callRecorder) failedCalls() []failedCall {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.failed)
}

// ticks yields at once and then at each interval, until ctx ends.
func ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for ctx.Err() == nil && yield(time.Now()) {
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
		}
	}
}

// randomValue returns a value that cannot be compressed.
func randomValue(bytes int) string {
	value := make([]byte, bytes)
	_, _ = rand.Read(value) // never fails
	return string(value)
}
