//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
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

// TestManyWatchersMissNoEvents has one writer and many watchers. The writer records every acknowledged write with its
// revision (writeHistory), and disrupts the cluster now and then. Each watcherGroup records the events that it
// receives, and resumes at another member after an error. At the end, the events of each watcher must equal the writes
// in its key range, except for those that were compacted before it could receive them.

// The size of the test load. Each write matches only a few watchers.
const (
	watchersPerStream = 200
	watchedKeyCount   = 500
)

// scaledForRace reduces a number of streams or writes under the race detector, which slows the test down.
func scaledForRace(n int) int {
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

func (history *writeHistory) record(revision int64, what string) {
	history.mu.Lock()
	defer history.mu.Unlock()
	history.writes[revision] = what
	history.last = max(history.last, revision)
}

// watcherGroup is a group of watchers on one stream. When the stream fails, the group opens a new stream at another
// member.
type watcherGroup struct {
	t           *testing.T
	endpoints   *watchEndpoints
	number      int  // the number of the group, which also selects its first member
	slow        bool // whether the group pauses between responses
	rng         *rand.Rand
	watchers    []*groupWatcher
	reconnects  int           // how often the group has opened a new stream
	skipped     int           // how often a watcher missed events because of a compaction
	lastWritten *atomic.Int64 // the last written revision, 0 until all writes are done
}

// groupWatcher is one watcher of a watcherGroup.
type groupWatcher struct {
	key       string           // the first key of the watcher's range
	end       string           // the first key after that range
	isRange   bool             // false for a single key, which is requested without a RangeEnd
	next      int64            // the next revision that the watcher expects
	seen      map[int64]string // the received events, in the format of writeHistory
	skippedTo int64            // events before this revision may have been compacted
}

// matches reports whether a write, in the format of writeHistory, is in the watcher's key range.
func (w *groupWatcher) matches(write string) bool {
	key := strings.TrimPrefix(write, "-")
	return key >= w.key && key < w.end
}

// watchEndpoints holds the client addresses of the members, which do not change at a restart, and a connection to each
// member.
type watchEndpoints struct {
	names     []string
	addresses map[string]string
	conns     map[string]*grpc.ClientConn
}

func newWatchEndpoints(cluster *nodetest.Cluster, names []string) *watchEndpoints {
	s := &watchEndpoints{names: names, addresses: map[string]string{}, conns: map[string]*grpc.ClientConn{}}
	for _, name := range names {
		s.addresses[name] = cluster.Member(name).ClientAddress()
		s.conns[name] = cluster.Dial(name)
	}
	return s
}

func (s *watchEndpoints) kv(name string) pb.KVClient { return pb.NewKVClient(s.conns[name]) }

func watchedKey(i int) string { return fmt.Sprintf("watched/%04d", i) }

// watchAll watches until every watcher has received all events up to the last write.
func (g *watcherGroup) watchAll(ctx context.Context) error {
	for !g.done() {
		err := g.session(ctx, g.endpoints.names[(g.number+g.reconnects)%len(g.endpoints.names)])
		if ctx.Err() != nil {
			return fmt.Errorf("stream %d is unfinished, with its first watcher at revision %d of %d: %w",
				g.number, g.watchers[0].next, g.lastWritten.Load(), ctx.Err())
		}
		if err != nil {
			g.reconnects++
		}
	}
	return nil
}

// done reports whether the writer has finished, and every watcher has passed the last write.
func (g *watcherGroup) done() bool {
	last := g.lastWritten.Load()
	for _, w := range g.watchers {
		if last == 0 || w.next <= last {
			return false
		}
	}
	return true
}

// session opens a stream, creates all watchers at their next revisions and records their events. It also requests
// progress regularly, because that is how a watcher whose keys are not written advances.
func (g *watcherGroup) session(ctx context.Context, member string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	conn, err := grpc.NewClient(g.endpoints.addresses[member], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()

	s, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}

	go func() { // requests must not wait for responses
		for i, w := range g.watchers {
			r := &pb.WatchCreateRequest{
				Key:            []byte(w.key),
				WatchId:        int64(i + 1),
				StartRevision:  w.next,
				ProgressNotify: true,
			}
			if w.isRange {
				r.RangeEnd = []byte(w.end)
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

	return g.receive(s)
}

// receive processes responses until the group is done or the stream must be replaced. Watcher i has the ID i+1, and a
// response with the ID -1 is a progress notification for all watchers.
func (g *watcherGroup) receive(s pb.Watch_WatchClient) error {
	created := 0
	for !g.done() {
		r, err := s.Recv()
		if err != nil {
			return err
		}

		i := int(r.WatchId) - 1
		switch {
		case r.Canceled && r.CompactRevision > 0:
			g.skipCompacted(r.CompactRevision)
			return errors.New("compacted") // a new stream continues after the compaction
		case r.Canceled:
			return fmt.Errorf("watcher %d: %s", i, r.CancelReason)
		case r.Created:
			created++
		case r.WatchId == -1:
			if created < len(g.watchers) {
				g.t.Errorf("progress after %d of %d watchers were created, want all", created, len(g.watchers))
				return errors.New("early progress notification")
			}
			for _, w := range g.watchers { // all earlier events were sent
				w.next = max(w.next, r.Header.Revision+1)
			}
		default:
			g.recordEvents(i, r)
		}

		if g.slow && g.rng.IntN(4) == 0 {
			pause := time.NewTimer(20 * time.Millisecond) // a slow client
			<-pause.C
		}
	}
	return nil
}

// skipCompacted advances all watchers that are behind the compacted revision to that revision. Otherwise each of them
// would be canceled in turn, and each cancellation would cost a new stream.
func (g *watcherGroup) skipCompacted(compacted int64) {
	for _, w := range g.watchers {
		if w.next < compacted {
			g.skipped++
			w.next = compacted
			w.skippedTo = compacted
		}
	}
}

func (g *watcherGroup) recordEvents(i int, r *pb.WatchResponse) {
	w := g.watchers[i]
	for _, e := range r.Events {
		revision := e.Kv.ModRevision
		what := string(e.Kv.Key)
		if e.Type == mvccpb.Event_DELETE {
			what = "-" + what
		}
		if revision < w.next {
			g.t.Errorf("watcher %d of stream %d: event has revision %d, want %d or later",
				i, g.number, revision, w.next)
		}
		w.seen[revision] = what
		w.next = revision + 1
	}
}

// check compares the events of every watcher with the writes.
func (g *watcherGroup) check(history *writeHistory) {
	for i, w := range g.watchers {
		// Every write in the range must have arrived, unless it was compacted.
		for revision, what := range history.writes {
			if w.matches(what) && w.seen[revision] != what && revision >= w.skippedTo {
				g.t.Fatalf("watcher %d of stream %d (%d reconnects): received %q at revision %d, but %q was written",
					i, g.number, g.reconnects, w.seen[revision], revision, what)
			}
		}

		// Every event must be a write.
		for revision, what := range w.seen {
			if history.writes[revision] != what {
				g.t.Fatalf("watcher %d of stream %d: received %q at revision %d, but %q was written",
					i, g.number, what, revision, history.writes[revision])
			}
		}
	}
}

// Members restart, the leader changes and history is compacted while 10,000 watchers, some of them slow, receive
// events. No event may be lost, duplicated or out of order.
func TestManyWatchersMissNoEvents(t *testing.T) {
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, nil, names...)

	// On an idle machine, the test takes half of nodetest.Timeout.
	ctx, cancel := context.WithTimeout(context.Background(), 6*nodetest.Timeout)
	defer cancel()

	endpoints := newWatchEndpoints(cluster, names)
	history := &writeHistory{writes: map[int64]string{}}
	lastWritten := &atomic.Int64{}
	streamCount := scaledForRace(50)
	var groups []*watcherGroup
	var watching sync.WaitGroup

	for n := range streamCount {
		g := newWatcherGroup(t, endpoints, n, lastWritten)
		groups = append(groups, g)
		watching.Go(func() {
			if err := g.watchAll(ctx); err != nil {
				t.Error(err)
			}
		})
	}

	disruptions := writeAndDisrupt(ctx, t, cluster, history, endpoints)
	lastWritten.Store(history.last)
	watching.Wait()
	reconnects := 0
	skipped := 0
	for _, g := range groups {
		reconnects += g.reconnects
		skipped += g.skipped
		g.check(history)
	}

	t.Logf("%d watchers on %d streams received %d writes during %s; "+
		"streams reconnected %d times, %d watchers missed compacted events",
		streamCount*watchersPerStream, streamCount, len(history.writes), disruptions, reconnects, skipped)
	if reconnects < streamCount/2 {
		t.Errorf("streams reconnected %d times, want at least %d: the test has too few disruptions",
			reconnects, streamCount/2)
	}
}

func newWatcherGroup(t *testing.T, endpoints *watchEndpoints, n int, lastWritten *atomic.Int64) *watcherGroup {
	rng := rand.New(rand.NewPCG(uint64(n), 1))
	g := &watcherGroup{
		t:           t,
		endpoints:   endpoints,
		number:      n,
		slow:        n%5 == 0,
		rng:         rng,
		lastWritten: lastWritten,
	}

	for range watchersPerStream {
		// A watcher has one key, or a range of up to five. It starts at revision 2, the first write.
		first := rng.IntN(watchedKeyCount)
		keys := 1 + rng.IntN(2)*rng.IntN(5)
		g.watchers = append(g.watchers, &groupWatcher{
			key:     watchedKey(first),
			end:     watchedKey(first + keys),
			isRange: keys > 1,
			next:    2,
			seen:    map[int64]string{},
		})
	}

	return g
}

// writeAndDisrupt writes keys, and records every write with its revision. Between the writes it restarts members,
// transfers leadership and compacts. It returns a summary of these disruptions.
func writeAndDisrupt(
	ctx context.Context,
	t *testing.T,
	cluster *nodetest.Cluster,
	history *writeHistory,
	s *watchEndpoints,
) (summary string) {
	rng := rand.New(rand.NewPCG(7, 7))
	restarts := 0
	transfers := 0
	compactions := 0
	member := 0 // the index of the member that receives the writes

	for i := range scaledForRace(3000) {
		s.writeOne(ctx, t, history, rng, &member, i)

		// Restart a member every 1000 writes, and transfer leadership every 500. Every 400 writes, compact all but the
		// last 200 revisions.
		switch {
		case i%scaledForRace(1000) == scaledForRace(700):
			name := s.names[rng.IntN(3)]
			cluster.Restart(name)
			restarts++
		case i%scaledForRace(500) == scaledForRace(300):
			_ = cluster.Member(cluster.Leader()).Membership.Transfer(ctx, 0) // it may fail
			transfers++
		case i%400 == 399:
			_, err := s.kv(s.names[member]).Compact(ctx, &pb.CompactionRequest{Revision: history.last - 200})
			if err == nil {
				compactions++
			}
		}
	}

	return fmt.Sprintf("%d restarts, %d transfers and %d compactions", restarts, transfers, compactions)
}

// writeOne puts or deletes a key exactly once. After an error it retries at the next member. The same transaction
// writes a unique value to the key "token", which shows whether an earlier attempt was applied.
func (s *watchEndpoints) writeOne(
	ctx context.Context,
	t *testing.T,
	history *writeHistory,
	rng *rand.Rand,
	member *int,
	i int,
) {
	key := watchedKey(rng.IntN(watchedKeyCount))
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

		revision := r.Header.Revision
		deleted := int64(0)
		if r.Succeeded { // an earlier try was applied
			revision = r.Responses[0].GetResponseRange().Kvs[0].ModRevision
			deleted = s.countBefore(ctx, t, key, revision)
		} else if deletes {
			deleted = r.Responses[1].GetResponseDeleteRange().Deleted
		}

		// A deletion of a missing key has no event.
		switch {
		case !deletes:
			history.record(revision, key)
		case deleted > 0:
			history.record(revision, "-"+key)
		}

		return
	}
}

// countBefore returns 1 if the key existed just before the revision, otherwise 0.
func (s *watchEndpoints) countBefore(ctx context.Context, t *testing.T, key string, revision int64) int64 {
	for _, m := range s.names {
		r, err := s.kv(m).Range(ctx, &pb.RangeRequest{Key: []byte(key), Revision: revision - 1})
		if err == nil {
			return r.Count
		}
		if errors.Is(err, rpctypes.ErrGRPCCompacted) {
			t.Fatalf("revision %d is already compacted, want it readable", revision)
		}
	}
	return 0
}
