package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"raftsman.dev/hack/e2e/lib/members"
)

const (
	// probeInterval is the pause between two writes to one member, and reconnectInterval that between two attempts to
	// connect. gRPC's default backoff would measure the client instead of the cluster.
	probeInterval     = 20 * time.Millisecond
	reconnectInterval = 100 * time.Millisecond
	// probeMargin is how long the writes run before and after a move. It exceeds the archive's interval, so that the
	// standby is replaying them when the move begins.
	probeMargin = 8 * time.Second

	probePrefix = "probe/"
)

// acknowledgement is a write of a probe that has succeeded.
type acknowledgement struct {
	cluster  *members.Managed
	member   int
	key      string
	revision int64
	received time.Time
}

// acknowledgements are in the order in which they were received.
type acknowledgements []acknowledgement

// probe writes new keys to each member of some clusters, whether or not they serve clients.
type probe struct {
	cancel  context.CancelFunc
	writers sync.WaitGroup
	mu      struct {
		sync.Mutex
		writes acknowledgements
	}
}

// startProbe starts the writers. name makes their keys unique. The caller must call stop.
func startProbe(ctx context.Context, name string, clusters ...*members.Managed) *probe {
	p := &probe{}
	ctx, p.cancel = context.WithCancel(ctx)
	for _, cluster := range clusters {
		for member := range cluster.Members {
			p.writers.Go(func() { p.write(ctx, name, cluster, member) })
		}
	}
	return p
}

func (p *probe) write(ctx context.Context, name string, cluster *members.Managed, member int) {
	conn, err := dialEagerly(cluster, member)
	if err != nil { // awaitServed reports the member
		return
	}
	defer conn.Close()

	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("%s%s/%s/%d/%d", probePrefix, name, cluster.ID, member, n)
		attempt, cancel := context.WithTimeout(ctx, maxPromotion)
		r, err := pb.NewKVClient(conn).Put(attempt, &pb.PutRequest{Key: []byte(key), Value: []byte(key)})
		cancel()

		if err == nil {
			p.mu.Lock()
			p.mu.writes = append(p.mu.writes, acknowledgement{cluster, member, key, r.Header.Revision, time.Now()})
			p.mu.Unlock()
		}
		pause(ctx, probeInterval)
	}
}

func dialEagerly(cluster *members.Managed, member int) (*grpc.ClientConn, error) {
	return grpc.NewClient(cluster.Members[member].Client,
		grpc.WithTransportCredentials(cluster.Credentials),
		grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectInterval, Multiplier: 1, MaxDelay: reconnectInterval},
			MinConnectTimeout: time.Second,
		}))
}

// awaitServed waits until each member of the cluster has acknowledged a write.
func (p *probe) awaitServed(ctx context.Context, cluster *members.Managed) error {
	wait := members.Wait{Limit: 2 * time.Minute, Abort: cluster.Ended}
	return wait.For("all members serve writes").Until(ctx, members.Holds(func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return !p.mu.writes.of(cluster).servedByAll().IsZero()
	}))
}

// stop ends the writers, and returns their acknowledged writes. It may be called again.
func (p *probe) stop() acknowledgements {
	p.cancel()
	p.writers.Wait()
	return p.mu.writes
}

// probeUntilServed writes to the cluster until each member has acknowledged a write.
func probeUntilServed(ctx context.Context, name string, cluster *members.Managed) (acknowledgements, error) {
	p := startProbe(ctx, name, cluster)
	err := p.awaitServed(ctx, cluster)
	return p.stop(), err
}

func (all acknowledgements) of(cluster *members.Managed) acknowledgements {
	return slices.DeleteFunc(slices.Clone(all), func(a acknowledgement) bool { return a.cluster != cluster })
}

// servedByAll returns the time by which each member of one cluster had acknowledged a write, or zero.
func (all acknowledgements) servedByAll() time.Time {
	served := map[int]bool{}
	for _, a := range all {
		served[a.member] = true
		if len(served) == members.Size {
			return a.received
		}
	}
	return time.Time{}
}

// longestPause returns the longest time between two acknowledgements.
func (all acknowledgements) longestPause() (longest time.Duration) {
	for i := 1; i < len(all); i++ {
		longest = max(longest, all[i].received.Sub(all[i-1].received))
	}
	return longest
}

// checkOrder returns an error unless the former production has acknowledged writes, and all of them have lower
// revisions than those of its successor.
func (all acknowledgements) checkOrder(former *members.Managed) error {
	var last int64
	for _, a := range all.of(former) {
		last = max(last, a.revision)
	}
	if last == 0 {
		return errors.New("the former production has acknowledged no write")
	}

	for _, a := range all {
		if a.cluster != former && a.revision <= last {
			return fmt.Errorf("the new production has written revision %d, and the former one %d", a.revision, last)
		}
	}
	return nil
}

// check returns an error unless the cluster has each write at its acknowledged revision, and all loaded keys.
func (all acknowledgements) check(ctx context.Context, cluster *members.Managed, loaded keys) error {
	conn, err := dialEagerly(cluster, 0)
	if err != nil {
		return err
	}
	defer conn.Close()

	list := func(prefix string, countOnly bool) (r *pb.RangeResponse, _ error) {
		end := clientv3.GetPrefixRangeEnd(prefix)
		request := &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(end), CountOnly: countOnly}
		err := insist(ctx, func(ctx context.Context) (err error) {
			r, err = pb.NewKVClient(conn).Range(ctx, request)
			return err
		})
		return r, err
	}
	counted, countErr := list(keyPrefix, true)
	found, listErr := list(probePrefix, false)
	if err := errors.Join(countErr, listErr); err != nil {
		return fmt.Errorf("read the keys: %w", err)
	}
	if counted.Count != int64(loaded) {
		return fmt.Errorf("the cluster has %d of the %d loaded keys", counted.Count, loaded)
	}

	revisions := map[string]int64{}
	for _, kv := range found.Kvs {
		revisions[string(kv.Value)] = kv.ModRevision
	}
	for _, a := range all {
		if revisions[a.key] != a.revision {
			return fmt.Errorf("a write is lost: %s has revision %d, but %d was acknowledged",
				a.key, revisions[a.key], a.revision)
		}
	}
	return nil
}
