// Package load generates a recorded load on a store with etcd's API. It uses the official Go client and returns the
// outcome of every operation.
//
// The writers together write at a constant rate, alternately to a new key and to registers that all writers share.
// Readers read both. Every attempt has the same short time limit. The plan determines how long an operation is retried.
//
// Ledger and Leases are loads for long runs. They check the store as they go, and record no history.
package load

import (
	"context"
	crand "crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/hack/e2e/lib/history"
)

// Plan describes a load.
type Plan struct {
	// Endpoints are the URLs of the members. Every client gets all of them, in a different order.
	Endpoints []string     `json:"endpoints"`
	TLS       *Credentials `json:"tls,omitempty"`
	// Prefix is the prefix of all keys of the run. It must be unused, because existing keys would falsify the history.
	Prefix  string `json:"prefix"`
	Writers int    `json:"writers"`
	Readers int    `json:"readers"`
	// WritesPerSecond is the total rate of all writers. Readers read at the same rate.
	WritesPerSecond int           `json:"writesPerSecond"`
	Timeout         time.Duration `json:"timeout"` // for one attempt
	// RetryFor is how long a client retries an operation that was not acknowledged. In the history, each attempt is a
	// separate operation with its own value. 0: no retries.
	RetryFor  time.Duration `json:"retryFor,omitempty"`
	Registers int           `json:"registers"`
	// RegisterLife is how long a set of registers is used before all clients switch to new ones. The time for checking
	// linearizability grows steeply with the number of operations with unknown outcome on one key. 0: the whole run.
	RegisterLife time.Duration `json:"registerLife,omitempty"`
	// Redial is the maximum backoff of a client before it connects to an unreachable member again. 0: gRPC's default,
	// which grows to two minutes.
	Redial time.Duration `json:"redial,omitempty"`
	Seed   uint64        `json:"seed"`
	// WatchAndLock adds a client that watches all keys, one that holds a lock, and one that waits for that lock, each
	// for the whole run. The store must have no other writers.
	WatchAndLock bool `json:"watchAndLock,omitempty"`
}

// Validate returns an error if the plan is invalid.
func (p Plan) Validate() error {
	switch {
	case len(p.Endpoints) == 0:
		return errors.New("no endpoints: give at least one URL")
	case p.Prefix == "":
		return errors.New("no prefix: give one that is not in use")
	case p.Writers < 1 || p.Writers > 256 || p.Readers < 0 || p.Readers > 256:
		return fmt.Errorf("%d writers and %d readers: choose 1 to 256 and 0 to 256", p.Writers, p.Readers)
	case p.WritesPerSecond < 1 || p.WritesPerSecond > 10_000:
		return fmt.Errorf("%d writes a second: choose 1 to 10000", p.WritesPerSecond)
	case p.Timeout < time.Millisecond || p.Registers < 1 || p.RegisterLife < 0 || p.Redial < 0 || p.RetryFor < 0:
		return fmt.Errorf("timeout %v and %d registers: both must be positive, and no duration may be negative",
			p.Timeout, p.Registers)
	}
	return nil
}

// Run is a running load.
type Run struct {
	plan    Plan
	began   time.Time
	cancel  context.CancelFunc
	clients []*clientv3.Client
	wg      sync.WaitGroup
	beat    stallDetector
	paused  atomic.Bool
	watcher *watcher // nil without Plan.WatchAndLock, like lock
	lock    *heldLock
	mu      struct {
		sync.Mutex
		history history.History
		recent  []string // keys that were written recently, the newest last
		stats   Stats
	}
}

// recentKeys is the number of recently written keys that readers use.
const recentKeys = 64

// Dial returns a client. It connects at the first request.
func Dial(endpoints []string, options ...grpc.DialOption) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints:            endpoints,
		DialTimeout:          5 * time.Second,
		Logger:               zap.NewNop(),
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 2 * time.Second,
		DialOptions:          options,
	})
}

// Connect returns n clients. Each of them has all endpoints, in a different order.
func Connect(endpoints []string, n int, options ...grpc.DialOption) ([]*clientv3.Client, error) {
	var all []*clientv3.Client
	for i := range n {
		first := i % len(endpoints)
		client, err := Dial(slices.Concat(endpoints[first:], endpoints[:first]), options...)
		if err != nil {
			return nil, errors.Join(err, Disconnect(all))
		}
		all = append(all, client)
	}
	return all, nil
}

// Disconnect closes clients.
func Disconnect(all []*clientv3.Client) error {
	var errs []error
	for _, c := range all {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// DialOptions returns the options with which the clients of the plan connect.
func (p Plan) DialOptions() []grpc.DialOption { return append(p.redial(), p.TLS.DialOptions()...) }

// redial returns the options for reconnecting to an unreachable member.
func (p Plan) redial() []grpc.DialOption {
	if p.Redial == 0 {
		return nil
	}
	first := p.Redial / 4
	return []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: first, Multiplier: 1.6, Jitter: 0.2, MaxDelay: p.Redial},
		MinConnectTimeout: time.Second,
	})}
}

// Start starts a load that runs until Stop.
func Start(p Plan) (*Run, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}

	clients, err := Connect(p.Endpoints, p.Writers+p.Readers, p.DialOptions()...)
	if err != nil {
		return nil, err
	}

	r := &Run{plan: p, clients: clients}
	if p.WatchAndLock {
		if err := r.startWatchAndLock(); err != nil {
			return nil, errors.Join(err, Disconnect(clients))
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	r.began = time.Now()
	r.cancel = cancel
	r.wg.Go(func() { r.beat.run(ctx, r.began) })
	for i, client := range r.clients {
		rng := rand.New(rand.NewPCG(p.Seed, uint64(i)))
		if i < p.Writers {
			r.wg.Go(func() { r.pace(ctx, p.Writers, func(n int) { r.write(client, i, n, rng) }) })
		} else {
			r.wg.Go(func() { r.pace(ctx, p.Readers, func(int) { r.read(client, i, rng) }) })
		}
	}

	return r, nil
}

// startWatchAndLock uses the connections of the first clients. Closing them ends the watch and the sessions.
func (r *Run) startWatchAndLock() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()

	first, last := r.clients[0], r.clients[len(r.clients)-1]
	if r.watcher, err = startWatcher(ctx, first); err != nil {
		return fmt.Errorf("start the watch: %w", err)
	}
	if r.lock, err = holdLock(ctx, first, last, r.plan.Prefix+"-lock"); err != nil {
		return fmt.Errorf("take the lock: %w", err)
	}
	return nil
}

// pace calls do at the client's share of the rate until ctx ends. An operation that has started is not canceled, so
// that only its own time limit determines its outcome.
func (r *Run) pace(ctx context.Context, sharers int, do func(n int)) {
	tick := time.NewTicker(
		max(time.Duration(sharers)*time.Second/time.Duration(r.plan.WritesPerSecond), time.Microsecond))
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if ctx.Err() != nil {
			return
		}
		if !r.paused.Load() {
			do(n)
		}
	}
}

func (r *Run) register(rng *rand.Rand) string {
	one := rng.IntN(r.plan.Registers)
	if r.plan.RegisterLife == 0 {
		return fmt.Sprintf("%s/register/%02d", r.plan.Prefix, one)
	}
	return fmt.Sprintf("%s/register/%05d/%02d", r.plan.Prefix, time.Since(r.began)/r.plan.RegisterLife, one)
}

func (r *Run) write(c *clientv3.Client, client, n int, rng *rand.Rand) {
	o := history.Operation{
		Client: client,
		Kind:   history.Put,
		Key:    fmt.Sprintf("%s/own/%03d/%08d", r.plan.Prefix, client, n),
		Value:  fmt.Sprintf("%d.%d", client, n),
	}
	if n%2 == 1 {
		o.Key = r.register(rng)
	} else {
		r.remember(o.Key)
	}
	r.retryUntilDone(o, func(ctx context.Context, o *history.Operation) error {
		response, err := c.Put(ctx, o.Key, o.Value)
		if err == nil {
			o.Cluster = response.Header.ClusterId
			o.Revision = response.Header.Revision
		}
		return err
	})
}

func (r *Run) read(c *clientv3.Client, client int, rng *rand.Rand) {
	o := history.Operation{Client: client, Kind: history.Get, Key: r.register(rng)}
	if own, ok := r.recent(rng); ok && rng.IntN(3) == 0 {
		o.Key = own
	}
	r.retryUntilDone(o, func(ctx context.Context, o *history.Operation) error {
		answer, err := c.Get(ctx, o.Key)
		if err == nil && len(answer.Kvs) > 0 {
			o.Value = string(answer.Kvs[0].Value)
		}
		return err
	})
}

// pause is the time between two attempts, the same as in the official client.
const pause = 25 * time.Millisecond

// retryUntilDone retries an operation until it is acknowledged or RetryFor is over. Every attempt to write uses its own
// value, because an earlier one may still take effect.
func (r *Run) retryUntilDone(o history.Operation, do func(context.Context, *history.Operation) error) {
	o.First = time.Since(r.began)
	again := time.NewTimer(0)
	defer again.Stop()

	for attempt := 0; ; attempt++ {
		<-again.C
		once := o
		if attempt > 0 && o.Kind == history.Put {
			once.Value = fmt.Sprintf("%s.%d", o.Value, attempt)
		}
		r.perform(&once, do)
		if once.Outcome == history.OK || once.GaveUp {
			return
		}
		again.Reset(pause)
	}
}

// perform makes one attempt and records it.
func (r *Run) perform(o *history.Operation, do func(context.Context, *history.Operation) error) {
	ctx, cancel := context.WithTimeout(context.Background(), r.plan.Timeout)
	defer cancel()

	o.Start = time.Since(r.began)
	err := do(ctx, o)
	o.End = time.Since(r.began)
	o.Outcome = Classify(err)
	if err != nil {
		o.Error = err.Error()
		o.GaveUp = o.End+pause >= o.First+r.plan.RetryFor
	}
	if !o.GaveUp {
		o.First = 0
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.mu.history = append(r.mu.history, *o)
	switch {
	case o.Kind == history.Put && o.Outcome == history.OK:
		r.mu.stats.Acks++
		r.mu.stats.LastAck = max(r.mu.stats.LastAck, o.End)
	case o.Kind == history.Put && o.Outcome == history.Unknown:
		r.mu.stats.Unknown++
	}
}

func (r *Run) remember(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.recent = append(r.mu.recent, key)
	r.mu.recent = r.mu.recent[max(0, len(r.mu.recent)-recentKeys):]
}

func (r *Run) recent(rng *rand.Rand) (string, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.mu.recent) == 0 {
		return "", false
	}
	return r.mu.recent[rng.IntN(len(r.mu.recent))], true
}

// Classify returns the outcome of an operation that ended with err. Only codes that a server returns before it
// processes a request mean that the operation had no effect.
func Classify(err error) history.Outcome {
	if err == nil {
		return history.OK
	}

	switch codeOf(err) {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange, codes.NotFound, codes.Unimplemented,
		codes.PermissionDenied, codes.Unauthenticated, codes.ResourceExhausted:
		return history.Failed
	}

	return history.Unknown
}

// codeOf returns the gRPC code of an error of the official client.
func codeOf(err error) codes.Code {
	if known, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return known.Code()
	}
	return status.Code(err)
}

// Stats are the current statistics of a run. Times are relative to its start.
type Stats struct {
	Acks    int           `json:"acks"`    // acknowledged writes
	Unknown int           `json:"unknown"` // writes with unknown outcome
	LastAck time.Duration `json:"lastAck"`
	Now     time.Duration `json:"now"`
}

// Stats returns the statistics of all completed operations.
func (r *Run) Stats() Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	stats := r.mu.stats
	stats.Now = time.Since(r.began)
	return stats
}

// Result is the result of a completed run.
type Result struct {
	// Began is the start of the run, to which all times are relative.
	Began time.Time
	// Length is the duration of the load, without the final reads.
	Length  time.Duration
	History history.History
	// Final contains the values of all keys after the writers had stopped.
	Final map[string]string
	// Stalls are the periods in which the machine stalled, detected by late timer ticks. Callers of WatchDisk can add
	// the stalls of the disk.
	Stalls []history.Gap
	// Watched are the events that the watcher of Plan.WatchAndLock has received.
	Watched []history.Event
	// Interruption says how the watch or the lock of Plan.WatchAndLock has failed. It is empty if both have lasted.
	Interruption string
}

// Stop ends the load, waits for running operations, and reads all keys of the run. These reads are part of the history,
// as operations of an additional client. ctx limits the reading.
func (r *Run) Stop(ctx context.Context) (Result, error) {
	length := time.Since(r.began)
	r.cancel()
	r.wg.Wait()

	result := Result{
		Began:   r.began,
		Length:  length,
		History: r.mu.history,
		Final:   map[string]string{},
		Stalls:  r.beat.stalls,
	}

	for _, o := range result.History {
		if o.Kind == history.Put {
			result.Final[o.Key] = ""
		}
	}

	if r.plan.WatchAndLock {
		var watchErr error
		result.Watched, watchErr = r.watcher.catchUp(ctx)
		if err := errors.Join(watchErr, r.lock.handOver(ctx)); err != nil {
			result.Interruption = err.Error()
		}
	}

	o := history.Operation{Client: len(r.clients), Kind: history.Get, Outcome: history.OK, Start: time.Since(r.began)}
	found, err := everything(ctx, r.clients, r.plan.Prefix+"/")
	if err = errors.Join(err, Disconnect(r.clients)); err != nil {
		return result, fmt.Errorf("read all keys: %w", err)
	}

	o.End = time.Since(r.began)
	maps.Copy(result.Final, found)
	for o.Key, o.Value = range result.Final {
		result.History = append(result.History, o)
	}
	return result, nil
}

// everything reads all keys with a prefix, page by page. If a request fails, it continues with the next client.
func everything(ctx context.Context, clients []*clientv3.Client, prefix string) (map[string]string, error) {
	const page = 2000
	found := map[string]string{}
	from, end := prefix, clientv3.GetPrefixRangeEnd(prefix)
	for attempt := 0; ; {
		once, cancel := context.WithTimeout(ctx, 5*time.Second)
		answer, err := clients[attempt%len(clients)].Get(once, from, clientv3.WithRange(end), clientv3.WithLimit(page))
		cancel()
		if err != nil {
			if ctx.Err() != nil {
				return nil, err
			}
			attempt++
			continue
		}

		for _, kv := range answer.Kvs {
			found[string(kv.Key)] = string(kv.Value)
			from = string(kv.Key) + "\x00"
		}

		if !answer.More {
			return found, nil
		}
	}
}

// Fill writes n keys below a prefix at full speed. It retries each operation until it is acknowledged or ctx ends.
// Each value is its key, followed by valueBytes that compress to about half.
func Fill(ctx context.Context, endpoints []string, prefix string, n, valueBytes int, options ...grpc.DialOption) error {
	const connections, writers = 4, 128
	clients, err := Connect(endpoints, connections, options...)
	if err != nil {
		return err
	}

	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(writers)
	for k := range n {
		all.Go(func() error {
			return retryUntilDone(ctx, clients[k%connections], fmt.Sprintf("%s/%08d", prefix, k), valueBytes)
		})
	}

	if err := errors.Join(all.Wait(), Disconnect(clients)); err != nil {
		return fmt.Errorf("write %d keys: %w", n, err)
	}
	return nil
}

func retryUntilDone(ctx context.Context, c *clientv3.Client, key string, valueBytes int) error {
	random := make([]byte, valueBytes/2)
	_, _ = crand.Read(random) // never fails
	for {
		once, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := c.Put(once, key, key+hex.EncodeToString(random))
		cancel()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || Classify(err) == history.Failed {
			return err
		}
	}
}
