package watch_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/node/nodetest"
)

// The load of TestManyWatchers. Each write concerns only a few watchers.
const (
	watchersPerStream = 200
	keyCount          = 500
)

// scaled reduces a number of streams or writes under the race detector, which slows the test down.
func scaled(n int) int {
	if nodetest.RaceDetector {
		return n / 5
	}
	return n
}

// writeHistory records the acknowledged writes. The events of the watchers must match it.
type writeHistory struct {
	mu     sync.Mutex
	writes map[int64]string // by revision: the key, with the prefix "-" for a deletion
	last   int64
}

func (l *writeHistory) record(revision int64, what string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes[revision] = what
	l.last = max(l.last, revision)
}

// watcherGroup is a group of watchers on one stream. When the stream fails, the group opens a new one at another
// member.
type watcherGroup struct {
	t           *testing.T
	endpoints   *endpoints
	first       int
	slow        bool
	rng         *rand.Rand
	keys        [][2]int // the range of keys of each watcher
	next        []int64  // the next revision of each watcher
	seen        []map[int64]string
	moved       int
	skipped     int           // how often a watcher missed events because of a compaction
	lastWritten *atomic.Int64 // the last written revision, 0 until all writes are done
	skippedTo   []int64       // the revision before which each watcher may have missed compacted events
}

// endpoints holds the client addresses of the members, which do not change at a restart, and a connection to each
// member.
type endpoints struct {
	names     []string
	addresses map[string]string
	conns     map[string]*grpc.ClientConn
}

func newEndpoints(t *testing.T, cluster *nodetest.Cluster, names []string) *endpoints {
	s := &endpoints{names: names, addresses: map[string]string{}, conns: map[string]*grpc.ClientConn{}}
	for _, name := range names {
		s.addresses[name], s.conns[name] = cluster.Member(name).ClientAddress(), cluster.Dial(name)
	}
	return s
}

func (s *endpoints) kv(name string) pb.KVClient { return pb.NewKVClient(s.conns[name]) }

func watchedKey(i int) string { return fmt.Sprintf("watched/%04d", i) }

// watchAll watches until every watcher has received all events up to the last write.
func (c *watcherGroup) watchAll(ctx context.Context) error {
	for !c.done() {
		err := c.session(ctx, c.endpoints.names[(c.first+c.moved)%len(c.endpoints.names)])
		if ctx.Err() != nil {
			return fmt.Errorf("a group of %d watchers is at revisions %v of %d: %w",
				len(c.next), c.next[:3], c.lastWritten.Load(), ctx.Err())
		}
		if err != nil {
			c.moved++
		}
	}
	return nil
}

func (c *watcherGroup) done() bool {
	last := c.lastWritten.Load()
	for _, next := range c.next {
		if last == 0 || next <= last {
			return false
		}
	}
	return true
}

// session opens a stream, creates all watchers at their next revisions and records their events.
func (c *watcherGroup) session(ctx context.Context, member string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	conn, err := grpc.NewClient(c.endpoints.addresses[member], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()

	s, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}

	go func() { // requests must not wait for responses
		for i := range c.keys {
			r := &pb.WatchCreateRequest{
				Key:            []byte(watchedKey(c.keys[i][0])),
				WatchId:        int64(i + 1),
				StartRevision:  c.next[i],
				ProgressNotify: true,
			}
			if c.keys[i][1] > c.keys[i][0]+1 {
				r.RangeEnd = []byte(watchedKey(c.keys[i][1]))
			}
			if s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}) != nil {
				return
			}
		}

		tick := time.NewTicker(300 * time.Millisecond)
		defer tick.Stop()

		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if s.Send(&pb.WatchRequest{
				RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
			}) != nil {
				return
			}
		}
	}()

	return c.receive(s)
}

func (c *watcherGroup) receive(s pb.Watch_WatchClient) error {
	created := 0
	for !c.done() {
		r, err := s.Recv()
		if err != nil {
			return err
		}

		i := int(r.WatchId) - 1
		switch {
		case r.Canceled && r.CompactRevision > 0:
			c.skipCompacted(r.CompactRevision)
			return errors.New("compacted") // a new stream continues after the compaction
		case r.Canceled:
			return fmt.Errorf("watcher %d: %s", i, r.CancelReason)
		case r.Created:
			created++
		case r.WatchId == -1:
			if created < len(c.keys) {
				return fmt.Errorf("progress after %d of %d watchers were created", created, len(c.keys))
			}
			for i := range c.next { // all earlier events were sent
				c.next[i] = max(c.next[i], r.Header.Revision+1)
			}
		default:
			c.recordEvents(i, r)
		}

		if c.slow && c.rng.IntN(4) == 0 {
			pause := time.NewTimer(20 * time.Millisecond) // a slow client
			<-pause.C
		}
	}
	return nil
}

// skipCompacted moves all watchers to the compacted revision that were before it. Otherwise each of them would be
// canceled on a stream of its own.
func (c *watcherGroup) skipCompacted(compacted int64) {
	for i := range c.next {
		if c.next[i] < compacted {
			c.skipped++
			c.next[i], c.skippedTo[i] = compacted, compacted
		}
	}
}

func (c *watcherGroup) recordEvents(i int, r *pb.WatchResponse) {
	for _, e := range r.Events {
		at := e.Kv.ModRevision
		what := string(e.Kv.Key)
		if e.Type == mvccpb.Event_DELETE {
			what = "-" + what
		}
		if at < c.next[i] {
			c.t.Errorf("watcher %d of stream %d: event of revision %d after all events before %d",
				i, c.first, at, c.next[i])
		}
		c.seen[i][at] = what
		c.next[i] = at + 1
	}
}

// check compares the events of every watcher with the writes.
func (c *watcherGroup) check(l *writeHistory) {
	for i := range c.keys {
		lo, hi := watchedKey(c.keys[i][0]), watchedKey(c.keys[i][1])
		in := func(what string) bool {
			key := what
			if key[0] == '-' {
				key = key[1:]
			}
			return key >= lo && key < hi
		}

		for at, what := range l.writes {
			if in(what) && c.seen[i][at] != what && at >= c.skippedTo[i] {
				c.t.Fatalf("watcher %d of stream %d (moved %d times): received %q at revision %d, but %q was written",
					i, c.first, c.moved, c.seen[i][at], at, what)
			}
		}

		for at, what := range c.seen[i] {
			if l.writes[at] != what {
				c.t.Fatalf("watcher %d of stream %d: received %q at revision %d, but %q was written",
					i, c.first, what, at, l.writes[at])
			}
		}
	}
}

// TestManyWatchers: members restart, the leader changes and history is compacted while 10,000 watchers, some of them
// slow, receive events. No event is lost, duplicated or out of order.
func TestManyWatchers(t *testing.T) {
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, nil, names...)

	// On an idle machine it takes half of nodetest.Timeout.
	ctx, cancel := context.WithTimeout(context.Background(), 6*nodetest.Timeout)
	defer cancel()

	at := newEndpoints(t, cluster, names)
	l, lastWritten := &writeHistory{writes: map[int64]string{}}, &atomic.Int64{}
	streamCount := scaled(50)
	var groups []*watcherGroup
	var followers sync.WaitGroup

	for n := range streamCount {
		c := newWatcherGroup(t, at, n, lastWritten)
		groups = append(groups, c)
		followers.Go(func() {
			if err := c.watchAll(ctx); err != nil {
				t.Error(err)
			}
		})
	}

	disruptions := writeAndDisrupt(ctx, t, cluster, l, at)
	lastWritten.Store(l.last)
	followers.Wait()
	moved, skipped := 0, 0
	for _, c := range groups {
		moved, skipped = moved+c.moved, skipped+c.skipped
		c.check(l)
	}

	t.Logf("%d watchers on %d streams received %d writes during %s; "+
		"streams moved %d times, %d watchers missed compacted events",
		streamCount*watchersPerStream, streamCount, len(l.writes), disruptions, moved, skipped)
	if moved < streamCount/2 {
		t.Errorf("only %d streams moved: too few disruptions", moved)
	}
}

func newWatcherGroup(t *testing.T, at *endpoints, n int, lastWritten *atomic.Int64) *watcherGroup {
	rng := rand.New(rand.NewPCG(uint64(n), 1))
	c := &watcherGroup{
		t:           t,
		endpoints:   at,
		first:       n,
		slow:        n%5 == 0,
		rng:         rng,
		lastWritten: lastWritten,
		skippedTo:   make([]int64, watchersPerStream),
	}

	for range watchersPerStream {
		from := rng.IntN(keyCount)
		c.keys = append(c.keys, [2]int{from, from + 1 + rng.IntN(2)*rng.IntN(5)})
		c.next = append(c.next, 2)
		c.seen = append(c.seen, map[int64]string{})
	}

	return c
}

// writeAndDisrupt writes keys. Meanwhile it restarts members, transfers leadership and compacts. It records every
// write with its revision. If the outcome of a write is unknown, it looks the revision up.
func writeAndDisrupt(
	ctx context.Context,
	t *testing.T,
	cluster *nodetest.Cluster,
	l *writeHistory,
	s *endpoints,
) (did string) {
	rng := rand.New(rand.NewPCG(7, 7))
	restarts := 0
	transfers := 0
	compactions := 0
	member := 0

	for i := range scaled(3000) {
		s.writeOne(ctx, t, l, rng, &member, i)
		switch {
		case i%scaled(1000) == scaled(700):
			name := s.names[rng.IntN(3)]
			cluster.Restart(name)
			restarts++
		case i%scaled(500) == scaled(300):
			_ = cluster.Member(cluster.Leader()).Membership.Transfer(ctx, 0) // it may fail
			transfers++
		case i%400 == 399:
			if _, err := s.kv(s.names[member]).Compact(ctx, &pb.CompactionRequest{Revision: l.last - 200}); err == nil {
				compactions++
			}
		}
	}

	return fmt.Sprintf("%d restarts, %d transfers and %d compactions", restarts, transfers, compactions)
}

// writeOne puts or deletes a key exactly once. After an error it retries at the next member. A token with a unique
// value shows whether an earlier try was applied.
func (s *endpoints) writeOne(ctx context.Context, t *testing.T, l *writeHistory, rng *rand.Rand, member *int, i int) {
	key := watchedKey(rng.IntN(keyCount))
	value := fmt.Sprint(i)
	for ctx.Err() == nil {
		kv := s.kv(s.names[*member])
		once := &pb.TxnRequest{ // only the first try that is applied writes the token and the key
			Compare: []*pb.Compare{
				{
					Key:         []byte("token"),
					Target:      pb.Compare_VALUE,
					Result:      pb.Compare_EQUAL,
					TargetUnion: &pb.Compare_Value{Value: []byte(value)},
				},
			},
			Success: []*pb.RequestOp{nodetest.OpGet("token")},
			Failure: []*pb.RequestOp{nodetest.OpPut("token", value), nodetest.OpPut(key, value)},
		}

		deletes := i%7 == 6
		if deletes {
			once.Failure[1] = nodetest.OpDelete(key, "")
		}

		r, err := kv.Txn(ctx, once)
		if err != nil {
			*member = (*member + 1) % len(s.names)
			continue
		}

		at, deleted := r.Header.Revision, int64(0)
		if r.Succeeded { // an earlier try was applied
			at = r.Responses[0].GetResponseRange().Kvs[0].ModRevision
			deleted = s.deletedAt(ctx, t, key, at)
		} else if deletes {
			deleted = r.Responses[1].GetResponseDeleteRange().Deleted
		}

		switch {
		case !deletes:
			l.record(at, key)
		case deleted > 0:
			l.record(at, "-"+key)
		}

		return
	}
}

// deletedAt returns 1 if a key existed just before a revision, otherwise 0.
func (s *endpoints) deletedAt(ctx context.Context, t *testing.T, key string, at int64) int64 {
	for _, m := range s.names {
		r, err := s.kv(m).Range(ctx, &pb.RangeRequest{Key: []byte(key), Revision: at - 1})
		if err == nil {
			return r.Count
		}
		if errors.Is(err, rpctypes.ErrGRPCCompacted) {
			t.Fatalf("revision %d is compacted already", at)
		}
	}
	return 0
}
