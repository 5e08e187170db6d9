package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/internal/members"
)

const (
	// workEvery is the interval at which the well-behaved user begins an operation, whether or not earlier ones have
	// ended.
	workEvery = 25 * time.Millisecond
	// keylessFor is how long its lease has no key.
	keylessFor = 200 * time.Millisecond
	lockTTL    = 60 // seconds
	// leastRequests is the number of requests below which a p99 means nothing.
	leastRequests = 100
	// shownFailures is the number of failures that are printed when they happen.
	shownFailures = 10
)

// customer is the well-behaved user. It retries nothing.
type customer struct {
	r        *run
	outcomes *tally

	mu        sync.Mutex
	latencies map[string][]time.Duration // by request, including those that failed
	failures  int
	// delays are how late the operations began. The latencies include them, but the members do not cause them.
	delays []time.Duration
}

func newCustomer(r *run) *customer {
	return &customer{r: r, outcomes: newTally(), latencies: map[string][]time.Duration{}}
}

// visit is one operation of the customer, with one or more requests.
type visit struct {
	*customer
	ctx    context.Context
	due    time.Time // of the next request
	member int
	conn   *grpc.ClientConn
	key    []byte
}

// work begins operations on all members in turn until ctx ends, and waits for them.
func (c *customer) work(ctx context.Context) {
	operations := []func(*visit){
		(*visit).put, (*visit).get, (*visit).update, (*visit).list, (*visit).watch,
		(*visit).put, (*visit).delete, (*visit).lock, (*visit).login, (*visit).connect, (*visit).gateway,
	}

	var all sync.WaitGroup
	defer all.Wait()

	began := time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		v := &visit{
			customer: c,
			ctx:      context.WithoutCancel(ctx),
			due:      began.Add(time.Duration(n) * workEvery),
			member:   n % members.Size,
			conn:     c.r.cluster.conns[good][n%members.Size],
			key:      numbered(good.prefix(), n%1000),
		}
		all.Go(func() {
			c.recordDelay(time.Since(v.due))
			operations[n%len(operations)](v)
		})
		pause(ctx, time.Until(began.Add(time.Duration(n+1)*workEvery)))
	}
}

// measure runs a request, and reports whether it succeeded. The request counts if it ends before the disks are full.
func (v *visit) measure(name string, request func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(v.ctx, stallLimit)
	defer cancel()

	err := request(ctx)
	took := time.Since(v.due)
	v.due = time.Now()

	v.r.noteOutcome(outcomeOf(err))
	if !v.r.full.Load() {
		failures := v.record(name, took, err)
		if err != nil && failures <= shownFailures {
			v.r.say("good user: %s on m%d failed after %v: %v%s",
				name, v.member, took.Round(time.Millisecond), err, v.r.current())
		}
		if v.r.verbose && took >= v.r.p99Limit {
			v.r.say("good user: %s on m%d took %v", name, v.member, took.Round(time.Millisecond))
		}
	}
	return err == nil
}

// record counts a request, and returns the number of failures so far.
func (c *customer) record(name string, took time.Duration, err error) int {
	c.outcomes.add(name, outcomeOf(err))

	c.mu.Lock()
	defer c.mu.Unlock()
	c.latencies[name] = append(c.latencies[name], took)
	if err != nil {
		c.failures++
	}
	return c.failures
}

func (c *customer) recordDelay(delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delays = append(c.delays, delay)
}

func (v *visit) put() {
	v.measure("put", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).Put(ctx, &pb.PutRequest{Key: v.key, Value: letters()[:10_000]})
		return err
	})
}

func (v *visit) get() {
	v.measure("get", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).Range(ctx, &pb.RangeRequest{Key: v.key})
		return err
	})
}

// update sends the transaction with which a kube-apiserver creates an object.
func (v *visit) update() {
	v.measure("txn", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: v.key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}}},
			Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: v.key, Value: letters()[:1000]})},
			Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: v.key})},
		})
		return err
	})
}

func (v *visit) list() {
	v.measure("list", func(ctx context.Context) error {
		key, end := span(good.prefix())
		_, err := pb.NewKVClient(v.conn).Range(ctx, &pb.RangeRequest{Key: key, RangeEnd: end, Limit: 50})
		return err
	})
}

func (v *visit) delete() {
	v.measure("delete", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: v.key})
		return err
	})
}

// watch creates a watcher, puts its key, and waits for the event.
func (v *visit) watch() {
	v.measure("watch", func(ctx context.Context) error {
		stream, err := pb.NewWatchClient(v.conn).Watch(ctx)
		if err != nil {
			return err
		}

		_ = stream.Send(createWatch(&pb.WatchCreateRequest{Key: v.key})) // Recv returns the reason of a failure
		response, err := stream.Recv()
		if err == nil && !response.Canceled {
			_, err = pb.NewKVClient(v.conn).Put(ctx, &pb.PutRequest{Key: v.key})
		}
		if err == nil && !response.Canceled {
			response, err = stream.Recv()
		}

		if err == nil && len(response.Events) == 0 {
			err = fmt.Errorf("no event: %s", response.CancelReason)
		}
		return err
	})
}

// lock holds a key with a lease, as a lock does. The lease must remain the one that it has granted.
func (v *visit) lock() {
	leases := pb.NewLeaseClient(v.conn)
	var id int64

	held := v.measure("lease grant", func(ctx context.Context) error {
		response, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: lockTTL})
		id = response.GetID()
		return err
	})

	v.due = v.due.Add(keylessFor)
	pause(v.ctx, time.Until(v.due))
	held = held && v.measure("lease put", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).Put(ctx, &pb.PutRequest{Key: append(v.key, "/lock"...), Lease: id})
		return err
	})

	held = held && v.measure("lease renewal", func(ctx context.Context) error {
		stream, err := leases.LeaseKeepAlive(ctx)
		if err != nil {
			return err
		}

		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the reason of a failure
		response, err := stream.Recv()
		if err == nil && response.TTL != lockTTL {
			err = fmt.Errorf("another user has ended or replaced the lease: its TTL is %d", response.TTL)
		}
		return err
	})

	if held {
		v.measure("lease revocation", func(ctx context.Context) error {
			_, err := leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})
			return err
		})
	}
}

func (v *visit) login() {
	v.measure("login", func(ctx context.Context) error {
		request := &pb.AuthenticateRequest{Name: string(good), Password: goodPassword}
		_, err := pb.NewAuthClient(v.conn).Authenticate(ctx, request)
		return err
	})
}

func (v *visit) connect() {
	v.measure("connect and get", func(ctx context.Context) error {
		conn, err := v.r.cluster.dial(good, v.member)
		if err != nil {
			return err
		}
		defer conn.Close()

		_, err = newestRevision(ctx, conn)
		return err
	})
}

func (v *visit) gateway() {
	v.measure("get in JSON", func(ctx context.Context) error {
		url := v.r.cluster.URLs()[v.member] + "/v3/kv/range"
		body := encodeJSON(&pb.RangeRequest{Key: v.key})
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
		if err != nil {
			return err
		}

		transport := &http.Transport{TLSClientConfig: v.r.cluster.certificates[good].Clone(), DisableKeepAlives: true}
		response, err := transport.RoundTrip(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()

		if outcome := readOutcome(ctx, response); outcome != served {
			return errors.New(outcome)
		}
		return nil
	})
}

// figures returns the sorted latencies of all requests, and the number of failures.
func (c *customer) figures() (all []time.Duration, failures int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, some := range c.latencies {
		all = append(all, some...)
	}
	slices.Sort(all)
	return all, c.failures
}

func (c *customer) String() string {
	all, failures := c.figures()
	return fmt.Sprintf("%d requests, %d failed, p99 %v", len(all), failures, percentile(all, 99))
}

// judge prints the customer's figures, and returns an error if they miss the goal. The customer must have stopped.
func (c *customer) judge(out io.Writer) error {
	c.outcomes.print(out, "the well-behaved user, while there was disk space")
	fmt.Fprintf(out, "\n  %-20s %10s %10s %10s\n", "latency", "p50", "p99", "longest")
	for _, name := range slices.Sorted(maps.Keys(c.latencies)) {
		some := slices.Sorted(slices.Values(c.latencies[name]))
		fmt.Fprintf(out, "  %-20s %10v %10v %10v\n",
			name, percentile(some, 50), percentile(some, 99), percentile(some, 100))
	}

	slices.Sort(c.delays)
	fmt.Fprintf(out, "  in total: %v; this process began its operations up to %v late (p99)\n\n",
		c, percentile(c.delays, 99))

	all, failures := c.figures()
	if failures > 0 || len(all) < leastRequests || percentile(all, 99) >= c.r.p99Limit {
		return fmt.Errorf("the well-behaved user had %v; want at least %d, none failed, and a p99 under %v",
			c, leastRequests, c.r.p99Limit)
	}
	return nil
}

// percentile returns the smallest of the sorted latencies that p percent do not exceed, in whole milliseconds.
func percentile(sorted []time.Duration, p int) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[(len(sorted)*p+99)/100-1].Truncate(time.Millisecond)
}
