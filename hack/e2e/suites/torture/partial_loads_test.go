//go:build linux

package torture

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
)

// extraLoad prepares the load of a row before the fault. It returns the part that begins with the fault, or nil.
type extraLoad func(ctx context.Context, x *trial) (during func(), err error)

// putLarge puts a value, and waits for as long as a client may be without service.
func putLarge(ctx context.Context, c *clientv3.Client, value string) error {
	ctx, cancel := context.WithTimeout(ctx, serviceBound)
	defer cancel()
	_, err := c.Put(ctx, "large", value)
	return err
}

// putsWithBurst fills 56% of the leader's link, and overloads it once. Puts may fail in the burst, but not afterwards.
func putsWithBurst(ctx context.Context, x *trial) (func(), error) {
	const perSecond, burst = 35, 300
	value := randomValue(100_000)
	c, err := x.connectTo(x.index(roleF))

	var sent, failed atomic.Int64
	put := func() {
		late := time.Since(x.began) > faultDuration/2
		sent.Add(1)
		if putLarge(ctx, c, value) == nil {
			return
		}
		failed.Add(1)
		if late {
			x.miss("large puts still fail after the burst")
		}
	}

	return func() {
		var puts sync.WaitGroup
		for i := range perSecond * int(faultDuration/time.Second) {
			pause(ctx, time.Until(x.began.Add(time.Duration(i)*time.Second/perSecond)))
			puts.Go(put)
			if i == perSecond {
				for range burst {
					puts.Go(put)
				}
			}
		}
		puts.Wait()
		x.note("%d of %d large puts failed", failed.Load(), sent.Load())
	}, err
}

// threeLargePuts sends puts through F that occupy the links for seconds. Meanwhile its client renews a short lease.
func threeLargePuts(ctx context.Context, x *trial) (func(), error) {
	value := randomValue(1_400_000)
	c, err := x.connectTo(x.index(roleF))
	if err != nil {
		return nil, err
	}

	return func() {
		var puts errgroup.Group
		for range 3 {
			puts.Go(func() error { return putLarge(ctx, c, value) })
		}
		if err := puts.Wait(); err != nil {
			x.events.add("large put: %v", err)
			x.miss("a large put failed")
		}
		x.note("the puts took %s", seconds(time.Since(x.began)))
	}, x.holdLease(ctx, c, shortTTL)
}

// shortTTL is the TTL of a lock that a delay of a few seconds endangers.
const shortTTL = 5 * time.Second

// manyLeases lets one client keep leases of 10 s alive.
func manyLeases(count int, through role) extraLoad {
	return func(ctx context.Context, x *trial) (func(), error) {
		c, err := x.connectTo(x.index(through))
		if err != nil {
			return nil, err
		}

		var grants errgroup.Group
		grants.SetLimit(256)
		for range count {
			grants.Go(func() error { return x.holdLease(ctx, c, 10*time.Second) })
		}
		return nil, grants.Wait()
	}
}

// leasesOfManyClients spreads leases of comparedTTL over Go clients that know all endpoints.
func leasesOfManyClients(count int) extraLoad {
	return func(ctx context.Context, x *trial) (func(), error) {
		var holders []holder
		for range count / leasesPerHolder {
			c, err := x.connect(x.group.URLs())
			if err != nil {
				return nil, err
			}
			holders = append(holders, x.goHolder(goAll, c))
		}
		return nil, spreadLeases(ctx, holders)
	}
}

// watchedLargePut sends every watch an event that is larger than the buffers of an HTTP server.
func watchedLargePut(ctx context.Context, x *trial) (func(), error) {
	return func() {
		if _, err := x.witnesses[x.size()].client.Put(ctx, watchedPrefix+"/large", randomValue(200_000)); err != nil {
			x.events.add("large put: %v", err)
			x.miss("a large put failed")
		}
	}, nil
}

// largeDeletion deletes many keys with one request, while a client of L renews a short lease.
func largeDeletion(ctx context.Context, x *trial) (func(), error) {
	c, err := x.connectTo(x.index(roleL))
	if err != nil {
		return nil, err
	}

	if err := putMany(ctx, c, 200_000, "value"); err != nil {
		return nil, err
	}

	return func() { x.deleteMany(ctx, c) }, x.holdLease(ctx, c, shortTTL)
}

func (x *trial) deleteMany(ctx context.Context, c *clientv3.Client) {
	if _, err := c.Delete(ctx, manyPrefix, clientv3.WithPrefix()); err != nil {
		x.note("the deletion returned %q after %s", err, seconds(time.Since(x.began)))
		return
	}
	x.note("the deletion took %s", seconds(time.Since(x.began)))
}

const manyPrefix = "many/"

// putMany creates keys below manyPrefix.
func putMany(ctx context.Context, c *clientv3.Client, keys int, value string) error {
	const perTxn = 125

	var txns errgroup.Group
	txns.SetLimit(4)
	for first := 0; first < keys; first += perTxn {
		txns.Go(func() error {
			var puts []clientv3.Op
			for i := first; i < min(first+perTxn, keys); i++ {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%07d", manyPrefix, i), value))
			}
			_, err := c.Txn(ctx).Then(puts...).Commit()
			return err
		})
	}
	return txns.Wait()
}

// witnessedDeletion lets the witness of a member delete many keys with one request, which is judged like its others.
func witnessedDeletion(keys int, through role) extraLoad {
	return func(ctx context.Context, x *trial) (func(), error) {
		c := x.witnesses[x.index(through)].client
		return func() { x.deleteMany(ctx, c) }, putMany(ctx, c, keys, randomValue(100))
	}
}

// largeLists lets clients of one user list many keys at one member, again and again. The small lists of that user must
// not wait behind them.
func largeLists(clients, megabytes int, through role) extraLoad {
	const valueBytes = 1000

	return func(ctx context.Context, x *trial) (func(), error) {
		var listers []*clientv3.Client
		for range clients {
			c, err := x.connectTo(x.index(through))
			if err != nil {
				return nil, err
			}
			listers = append(listers, c)
		}

		w := x.witnesses[x.index(through)]
		err := putMany(ctx, w.client, megabytes*1_000_000/valueBytes, randomValue(valueBytes))
		return func() { x.compareLists(ctx, listers, w.client) }, err
	}
}

// compareLists sends large lists for workDuration, and measures small lists and gets of another client meanwhile.
func (x *trial) compareLists(ctx context.Context, listers []*clientv3.Client, other *clientv3.Client) {
	sending, stop := context.WithTimeout(ctx, workDuration)
	defer stop()

	var large, small, gets readTimes
	var reads sync.WaitGroup
	for _, c := range listers {
		reads.Go(func() {
			for range ticks(sending, requestInterval) {
				large.read(ctx, c, manyPrefix, clientv3.GetPrefixRangeEnd(manyPrefix))
			}
		})
	}
	for range ticks(sending, requestInterval) {
		reads.Go(func() { small.read(ctx, other, witnessPrefix, clientv3.GetPrefixRangeEnd(witnessPrefix)) })
		reads.Go(func() { gets.read(ctx, other, witnessPrefix+allEndpoints, "") })
	}
	reads.Wait()

	x.note("a large list took %s, a small list %s, a get %s",
		seconds(large.median()), seconds(small.median()), seconds(gets.median()))
	if large.failed > 0 {
		x.note("%d of %d large lists failed", large.failed, len(large.times))
	}
	if waitsBehind(small.median(), large.median(), gets.median()) {
		x.miss("small lists wait for large lists")
	}
}

// waitsBehind reports whether a small list takes about as long as a large list. The fault and a busy machine delay a
// get of one key just as much, so only the time beyond the get counts.
func waitsBehind(small, large, get time.Duration) bool {
	return small-get > max((large-get)/2, schedulingNoise)
}

// readTimes records how long reads take.
type readTimes struct {
	mu     sync.Mutex
	times  []time.Duration
	failed int
}

// read does not decode the keys of the response. Otherwise this process would be busier than the member.
func (r *readTimes) read(ctx context.Context, c *clientv3.Client, key, end string) {
	began := time.Now()
	request := &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
	err := c.ActiveConnection().Invoke(ctx, pb.KV_Range_FullMethodName, request, &emptypb.Empty{},
		grpc.MaxCallRecvMsgSize(math.MaxInt32))

	r.mu.Lock()
	defer r.mu.Unlock()
	r.times = append(r.times, time.Since(began))
	if err != nil {
		r.failed++
	}
}

// median may be called when no read is running.
func (r *readTimes) median() time.Duration {
	if len(r.times) == 0 {
		return 0
	}
	slices.Sort(r.times)
	return r.times[len(r.times)/2]
}
