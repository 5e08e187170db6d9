package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
)

const (
	// maxMoveOutage is the longest time for which a move (a migration to a new cluster) may keep a client from writing.
	maxMoveOutage = 15 * time.Second
	// moveExpiries is the number of leases that expire per second.
	moveExpiries = 20
)

// This test migrates a three-member cluster back and forth under one client, which writes, watches all keys, renews one
// lease and abandons others. Moving back is just another migration, into empty directories.
func TestRepeatedMigrationsLoseNoWriteOrEvent(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	load := startMoveLoad(t, memberEndpoints(cluster))

	for range 2 * seeds.Count(10) {
		load.awaitExpiries()
		cluster = moveCluster(t, cluster, load)
	}

	load.awaitExpiries()
	load.stopAndCheck()
	cluster.AwaitEqual()
}

func memberEndpoints(cluster *nodetest.Cluster) (endpoints []string) {
	for name := range cluster.Members() {
		endpoints = append(endpoints, clientEndpoint(cluster, name))
	}
	return endpoints
}

// moveCluster migrates a cluster, points the load to the new cluster, and stops the source.
func moveCluster(t *testing.T, source *nodetest.Cluster, load *moveLoad) *nodetest.Cluster {
	to := newMigrationTarget(t)
	to.Cluster = 0 // a new ID for each move
	steps := &migrationScript{whenReady: load.awaitExpiries}
	frozenAt, err := steps.run(t.Context(), etcdclient.Config{Endpoints: memberEndpoints(source)}, to)
	nodetest.NoError(t, err)

	to.start(etcdclient.Config{})
	load.client.SetEndpoints(memberEndpoints(to.cluster)...)
	for _, name := range []string{"b", "c"} {
		to.cluster.Start(to.cluster.NewConfig(name))
		to.cluster.Join(pb.NewClusterClient(to.cluster.Dial("a")), name)
	}

	// The watch is still connected to the source, and would have received any further revision from there.
	for name, member := range source.Members() {
		if revision := int64(member.Disk.Store.Revision()); revision > frozenAt {
			t.Errorf("the source was frozen at revision %d, but %s has reached %d", frozenAt, name, revision)
		}
		source.Crash(name)
	}
	return to.cluster
}

// moveLoad is a client that keeps running through all migrations. It writes each key once, and each revision has
// exactly one event.
type moveLoad struct {
	t           *testing.T
	client      *clientv3.Client
	stopWriters func()

	mu struct {
		sync.Mutex
		acknowledged map[string]int64 // the revisions of puts, by key
		lastWrite    time.Time
		outage       time.Duration // the longest time between two acknowledged puts
		events       []*clientv3.Event
		expiries     int
		watchErr     error
	}
}

func startMoveLoad(t *testing.T, endpoints []string) *moveLoad {
	l := &moveLoad{t: t, client: dialEtcdClient(t, etcdclient.Config{}, endpoints...)}
	l.mu.acknowledged = map[string]int64{}
	l.mu.lastWrite = time.Now()
	go l.watch()

	held, err := l.client.Grant(nodetest.Context(t), int64(maxMoveOutage.Seconds()))
	nodetest.NoError(t, err)
	nodetest.Expect(t, nil)(l.client.KeepAlive(t.Context(), held.ID))
	nodetest.Expect(t, nil)(l.client.Put(nodetest.Context(t), "held", "", clientv3.WithLease(held.ID)))

	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	l.stopWriters = func() {
		cancel()
		writers.Wait()
	}
	writers.Go(func() { l.write(ctx) })
	writers.Go(func() { l.abandonLeases(ctx) })
	return l
}

func (l *moveLoad) write(ctx context.Context) {
	ticks := time.Tick(5 * time.Millisecond)
	for i := 0; ctx.Err() == nil; i++ {
		l.put(ctx, fmt.Sprint("written/", i), clientv3.NoLease)
		<-ticks
	}
}

// abandonLeases grants leases, attaches a key to each, and never renews them. It does not wait for one grant before it
// starts the next, so that slow requests do not lower the rate.
func (l *moveLoad) abandonLeases(ctx context.Context) {
	var requests sync.WaitGroup
	ticks := time.Tick(time.Second / moveExpiries)
	for i := 0; ctx.Err() == nil; i++ {
		requests.Go(func() {
			if lease, err := l.client.Grant(ctx, 1); err == nil {
				l.put(ctx, fmt.Sprint("abandoned/", i), lease.ID)
			}
		})
		<-ticks
	}
	requests.Wait()
}

// put writes a key with its name as the value. A failure only counts towards the outage.
func (l *moveLoad) put(ctx context.Context, key string, lease clientv3.LeaseID) {
	r, err := l.client.Put(ctx, key, key, clientv3.WithLease(lease))
	if err != nil {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.acknowledged[key] = r.Header.Revision
	l.mu.outage = max(l.mu.outage, time.Since(l.mu.lastWrite))
	l.mu.lastWrite = time.Now()
}

// watch records the events of one watch, which etcd's client resumes by itself.
func (l *moveLoad) watch() {
	for r := range l.client.Watch(l.t.Context(), "", clientv3.WithPrefix(), clientv3.WithRev(1)) {
		l.mu.Lock()
		l.mu.watchErr = r.Err()
		l.mu.events = append(l.mu.events, r.Events...)
		for _, e := range r.Events {
			if e.Type == clientv3.EventTypeDelete {
				l.mu.expiries++
			}
		}
		l.mu.Unlock()
	}
}

// awaitWatch waits until holds returns true. It calls holds with l.mu held.
func (l *moveLoad) awaitWatch(what string, holds func() bool) {
	l.t.Helper()
	nodetest.Eventually(l.t, what, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !holds() {
			return fmt.Errorf("the watch has %d events, and the error %v", len(l.mu.events), l.mu.watchErr)
		}
		return nil
	})
}

// awaitExpiries waits until the watch has received the expiries of one more second.
func (l *moveLoad) awaitExpiries() {
	l.mu.Lock()
	want := l.mu.expiries + moveExpiries
	l.mu.Unlock()
	l.awaitWatch("leases expire", func() bool { return l.mu.expiries >= want })
}

// stopAndCheck stops the load. It checks that the watch has delivered every acknowledged put, and that the events add
// up to the keys of the last cluster.
func (l *moveLoad) stopAndCheck() {
	t := l.t
	l.stopWriters()

	var final *clientv3.GetResponse
	nodetest.Eventually(t, "all abandoned leases expire, and the held lease stays", func() (err error) {
		final, err = l.client.Get(nodetest.Context(t), "", clientv3.WithPrefix())

		// The keys under abandoned/ sort before "held", so they are gone once "held" is the first key.
		if err == nil && string(final.Kvs[0].Key) != "held" {
			err = fmt.Errorf("first key = %s, want held", final.Kvs[0].Key)
		}
		return err
	})
	count := int(final.Header.Revision - 1) // the first event has revision 2
	l.awaitWatch("the last event", func() bool { return len(l.mu.events) >= count })

	l.mu.Lock()
	defer l.mu.Unlock()
	t.Logf("%d puts, %d events, %d expiries, at most %v without a write",
		len(l.mu.acknowledged), count, l.mu.expiries, l.mu.outage)
	if l.mu.outage > maxMoveOutage {
		t.Errorf("no write for %v, want at most %v", l.mu.outage, maxMoveOutage)
	}

	// Each revision has exactly one event, so the events must have consecutive revisions from 2 on. Cross off the
	// acknowledged put of each event. All abandoned keys have expired, so the other events must equal the stored keys.
	var watched, stored []string
	for i, e := range l.mu.events[:count] {
		key := string(e.Kv.Key)
		if e.Kv.ModRevision != int64(i+2) {
			t.Fatalf("event = %v, want revision %d", e, i+2)
		}
		if l.mu.acknowledged[key] == e.Kv.ModRevision {
			delete(l.mu.acknowledged, key)
		}
		if !strings.HasPrefix(key, "abandoned/") {
			watched = append(watched, e.Kv.String())
		}
	}
	if len(l.mu.acknowledged) > 0 {
		t.Errorf("these puts have no event: %v", l.mu.acknowledged)
	}

	for _, kv := range final.Kvs {
		stored = append(stored, kv.String())
	}
	checkSameState(t, stored, watched)
}
