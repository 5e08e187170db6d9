package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// The rows of this file read a few live keys twice: in a range without history, and in a range with many deleted keys
// or old versions. Both ranges have equally many live keys, so a difference in the rates is the cost of the history.
const (
	churnClients = 8
	waitingItems = 100  // live keys of a queue
	listedKeys   = 1000 // live keys of a list
	entryBytes   = 100  // size of a value in a queue or a list
)

// dataSizes are the sizes of the set-up in all parts except smallPart.
type dataSizes struct {
	deletedKeys     int           // of a lock or a queue
	updatesPerKey   int           // of a list
	afterCompaction time.Duration // from the compaction of a queue to the warm-up of its row
	largeKeys       keys          // with values of 10 KB
	pastKeys        keys          // of pastRow
	countedKeys     keys          // of txnRangesRow
	watchedKeys     keys          // of catchUpPart
	watchLateBy     time.Duration
	quiet           quietSizes
}

var (
	fullSizes = dataSizes{
		deletedKeys:     50_000,
		updatesPerKey:   100,
		afterCompaction: 15 * time.Second,
		largeKeys:       15_000,
		pastKeys:        100_000,
		countedKeys:     30_000,
		watchedKeys:     20_000,
		watchLateBy:     2 * time.Second,
		quiet: quietSizes{
			idle:      20 * time.Second,
			steady:    2 * time.Minute,
			burstPuts: 100_000,
			rest:      time.Minute,
		},
	}
	quickSizes = dataSizes{
		deletedKeys:     500,
		updatesPerKey:   2,
		afterCompaction: time.Second,
		largeKeys:       200,
		pastKeys:        1000,
		countedKeys:     300,
		watchedKeys:     200,
		watchLateBy:     100 * time.Millisecond,
		quiet: quietSizes{
			idle:      time.Second,
			steady:    time.Second,
			burstPuts: 1000,
			rest:      time.Second,
		},
	}
)

// lockRows returns the rows in which clients compete for one lock. An operation is a Lock and an Unlock.
func lockRows(sizes dataSizes) []workload {
	const usedLock = "/locks/used"
	fresh := workload{name: "mutex, fresh", clients: churnClients, writes: true, prepare: mutex("/locks/fresh")}

	used := fresh.withHistory(fmt.Sprintf("mutex, %d earlier keys", sizes.deletedKeys))
	used.prepare = mutex(usedLock)
	used.setUp = func(ctx context.Context, t *trial) error {
		key := func(i int) string { return fmt.Sprintf("%s/%x", usedLock, sessionLease(usedLock, churnClients+i)) }
		return t.writeKeys(ctx, sizes.deletedKeys, putKey(key, 0), deleteKey(key))
	}

	return []workload{fresh, used}
}

// sessionLease returns the lease ID of session i of a lock. A lock key ends with this ID, so random IDs put the live
// keys among the deleted ones. The benchmark chooses them, so that all systems get the same keys.
func sessionLease(lock string, i int) int64 {
	return rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(lock))), uint64(i))).Int64()
}

// mutex prepares a session and a concurrency.Mutex for each client.
func mutex(lock string) func(context.Context, []*clientv3.Client) (operation, error) {
	return func(ctx context.Context, conns []*clientv3.Client) (operation, error) {
		mutexes := make([]*concurrency.Mutex, churnClients)
		for i := range mutexes {
			session, err := newSession(ctx, conns[i%len(conns)], sessionLease(lock, i))
			if err != nil {
				return nil, err
			}
			mutexes[i] = concurrency.NewMutex(session, lock)
		}

		return func(ctx context.Context, _ *clientv3.Client, w *worker) error {
			if err := mutexes[w.i].Lock(ctx); err != nil {
				return err
			}
			return mutexes[w.i].Unlock(ctx)
		}, nil
	}
}

// newSession grants a lease with the given ID, and renews it until ctx ends.
func newSession(ctx context.Context, c *clientv3.Client, id int64) (*concurrency.Session, error) {
	request := &pb.LeaseGrantRequest{ID: id, TTL: leaseSeconds}
	if _, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseGrant(ctx, request); err != nil {
		return nil, fmt.Errorf("grant a lease: %w", err)
	}
	return concurrency.NewSession(c, concurrency.WithContext(ctx), concurrency.WithLease(clientv3.LeaseID(id)))
}

// queueRows returns the rows in which clients read the first key of a queue.
func queueRows(sizes dataSizes) []workload {
	unused := queue{prefix: "/queues/fresh/"}
	fresh := workload{name: "queue, fresh", clients: churnClients, setUp: unused.fill, do: unused.readFirst}

	used := queue{prefix: "/queues/used/", consumed: sizes.deletedKeys}
	consumed := fresh.withHistory(fmt.Sprintf("queue, %d consumed", used.consumed))
	consumed.setUp = used.fill
	consumed.do = used.readFirst

	compacted := fresh.withHistory(fmt.Sprintf("queue, %v after compaction", sizes.afterCompaction))
	compacted.setUp = compactAndWait
	compacted.skipSettle = true
	compacted.do = used.readFirst

	return []workload{fresh, consumed, compacted}
}

// queue is a range of numbered keys: first the consumed ones, which are deleted, then waitingItems live ones.
type queue struct {
	prefix   string
	consumed int
}

func (q queue) key(i int) string { return fmt.Sprintf("%s%016d", q.prefix, i) }

func (q queue) fill(ctx context.Context, t *trial) error {
	if err := t.writeKeys(ctx, q.consumed, putKey(q.key, entryBytes), deleteKey(q.key)); err != nil {
		return err
	}

	waiting := func(i int) string { return q.key(q.consumed + i) }
	return t.writeKeys(ctx, waitingItems, putKey(waiting, entryBytes))
}

func (q queue) readFirst(ctx context.Context, c *clientv3.Client, _ *worker) error {
	r, err := c.Get(ctx, q.prefix, clientv3.WithFirstKey()...)
	if err != nil {
		return err
	}

	if want := q.key(q.consumed); len(r.Kvs) != 1 || string(r.Kvs[0].Key) != want {
		return fmt.Errorf("the queue begins with %v, want key %s", r.Kvs, want)
	}
	return nil
}

// compactAll removes all history by a physical compaction.
func compactAll(ctx context.Context, t *trial) error {
	c := t.group.clients[0]
	revision, err := currentRevision(ctx, c.ActiveConnection())
	if err != nil {
		return err
	}
	if _, err := c.Compact(ctx, revision, clientv3.WithCompactPhysical()); err != nil {
		return fmt.Errorf("compact to revision %d: %w", revision, err)
	}
	return nil
}

// compactAndWait is compactAll, and then waits for a fixed time.
func compactAndWait(ctx context.Context, t *trial) error {
	if err := compactAll(ctx, t); err != nil {
		return err
	}

	pause(ctx, t.sizes.afterCompaction)
	return ctx.Err()
}

// listRows returns the rows in which clients read all keys of a service registry.
func listRows(sizes dataSizes) []workload {
	const prefix = "/services/web/"
	put := putKey(func(i int) string { return fmt.Sprintf("%sinstance-%04d", prefix, i%listedKeys) }, entryBytes)

	fresh := workload{
		name:    fmt.Sprintf("list of %d, fresh", listedKeys),
		clients: churnClients,
		setUp:   func(ctx context.Context, t *trial) error { return t.writeKeys(ctx, listedKeys, put) },
		do: func(ctx context.Context, c *clientv3.Client, _ *worker) error {
			return readKeys(ctx, c, clientv3.OpGet(prefix, clientv3.WithPrefix()), listedKeys, entryBytes)
		},
	}

	updated := fresh.withHistory(fmt.Sprintf("list of %d, %d updates each", listedKeys, sizes.updatesPerKey))
	updated.setUp = func(ctx context.Context, t *trial) error {
		return t.writeKeys(ctx, listedKeys*sizes.updatesPerKey, put)
	}

	return []workload{fresh, updated}
}

// pastRow reads the first page of a list at a revision after which all of its keys were deleted. The response includes
// the number of keys at that revision.
func pastRow(k keys) workload {
	var revision int64
	return workload{
		name:    fmt.Sprintf("first page before %d deletions", k),
		clients: 1,
		cpu:     atMost(2),
		setUp: func(ctx context.Context, t *trial) (err error) {
			if err := t.writeKeys(ctx, int(k), putKey(k.key, entryBytes)); err != nil {
				return err
			}
			if revision, err = currentRevision(ctx, t.group.clients[0].ActiveConnection()); err != nil {
				return err
			}
			return t.writeKeys(ctx, int(k), deleteKey(k.key))
		},
		do: func(ctx context.Context, c *clientv3.Client, w *worker) error {
			// Raftsman remembers the count of a range for the next pages. With another end, each page is a first page.
			end := fmt.Sprint(k.key(int(k)-1), w.rng.Uint64())
			page := clientv3.OpGet(keyPrefix,
				clientv3.WithRange(end), clientv3.WithRev(revision), clientv3.WithLimit(listPage))
			return readKeys(ctx, c, page, listPage, entryBytes)
		},
	}
}

// txnRangesRow sends transactions with one put and 19 ranges, each of which returns one key and counts all of them.
func txnRangesRow(k keys) workload {
	first := clientv3.OpGet(keyPrefix, clientv3.WithPrefix(), clientv3.WithLimit(1))
	ops := append([]clientv3.Op{clientv3.OpPut(k.key(0), "")}, slices.Repeat([]clientv3.Op{first}, 19)...)

	return workload{
		name:    fmt.Sprintf("txn, 19 ranges over %d keys", k),
		clients: 1,
		writes:  true,
		setUp: func(ctx context.Context, t *trial) error {
			return t.writeKeys(ctx, int(k), putKey(k.key, entryBytes))
		},
		do: func(ctx context.Context, c *clientv3.Client, _ *worker) error {
			_, err := c.Txn(ctx).Then(ops...).Commit()
			return err
		},
	}
}
