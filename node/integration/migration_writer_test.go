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
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/nodetest"
)

// randomWriter makes random changes to the keys and leases of the etcd that a test migrates.
type randomWriter struct {
	source *migrationSource
	random *rand.Rand
	leases [4]clientv3.LeaseID // the leases to attach keys to; 0 means no lease

	written  atomic.Int64
	rejected atomic.Bool
}

func newRandomWriter(source *migrationSource) *randomWriter {
	seed := seeds.Chosen(source.t, []uint64{rand.Uint64()}, 0)[0]
	source.t.Logf("replay: RAFTSMAN_SEED=%d", seed)
	return &randomWriter{source: source, random: rand.New(rand.NewPCG(seed, 0))}
}

// write grants or revokes a lease, in one of 20 calls each. Otherwise it sends a nested transaction of puts and
// deletions, whose values have one of the sizes.
func (w *randomWriter) write(ctx context.Context, sizes ...int) error {
	client := w.source.client
	lease := &w.leases[w.random.IntN(len(w.leases))]
	key := func(prefix string) string { return fmt.Sprintf("%s/\xff%02d", prefix, w.random.IntN(40)) }

	// change returns a put of key. In one of five calls it returns a deletion instead, of key or of the ten keys that
	// differ only in the last digit.
	change := func(key string) clientv3.Op {
		if w.random.IntN(5) == 0 {
			return clientv3.OpDelete(key[:len(key)-w.random.IntN(2)], clientv3.WithPrefix())
		}
		size := sizes[w.random.IntN(1+w.random.IntN(len(sizes)))] // the later sizes are rarer
		return clientv3.OpPut(key, strings.Repeat(fmt.Sprint(w.random.IntN(10)), size), clientv3.WithLease(*lease))
	}

	choice := w.random.IntN(20)
	switch {
	case choice == 0:
		granted, err := client.Grant(ctx, 1000+w.random.Int64N(1000))
		if err == nil {
			*lease = granted.ID
		}
		return err
	case choice == 1 && *lease != 0:
		_, err := client.Revoke(ctx, *lease)
		*lease = 0
		return err
	}

	exists := []clientv3.Cmp{clientv3.Compare(clientv3.Version(key("b")), ">", 0)}
	nested := clientv3.OpTxn(exists, []clientv3.Op{change(key("b"))}, []clientv3.Op{change(key("b")), change(key("c"))})
	_, err := client.Txn(ctx).Then(change(key("a")), nested).Commit()
	return err
}

// writeHistory creates a varied history, with large values, compactions and an expired lease. Its last revision
// contains only deletions.
func (w *randomWriter) writeHistory() {
	source := w.source
	source.put("expires", "", clientv3.WithLease(source.grant(3*time.Second)))
	source.put("last/1", "")
	source.put("last/2", "")

	for range 300 {
		nodetest.NoError(source.t, w.write(source.ctx(), 0, 10, 600, 5000, 400_000))

		// Compact after one in 60 writes.
		if w.random.IntN(60) > 0 {
			continue
		}
		if _, err := source.client.Compact(source.ctx(), source.revision()); !errors.Is(err, rpctypes.ErrCompacted) {
			nodetest.NoError(source.t, err)
		}
	}

	awaitTrue(source.t, "the lease expires", func() bool {
		r, err := source.client.Get(source.t.Context(), "expires")
		return err == nil && r.Count == 0
	})
	source.requireSuccess(source.client.Delete(source.ctx(), "last/", clientv3.WithPrefix()))
}

// start writes in the background until the migration freezes the source with the CORRUPT alarm. It ignores other
// errors.
func (w *randomWriter) start() {
	t := w.source.t
	var running sync.WaitGroup
	t.Cleanup(running.Wait)

	running.Go(func() {
		for pace := time.Tick(2 * time.Millisecond); t.Context().Err() == nil && !w.rejected.Load(); <-pace {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := w.write(ctx, 0, 10, 600)
			cancel()

			w.rejected.Store(errors.Is(err, rpctypes.ErrCorrupt))
			if err == nil {
				w.written.Add(1)
			}
		}
	})
	w.awaitWrites(20)
}

// awaitWrites waits for n more successful writes.
func (w *randomWriter) awaitWrites(n int64) {
	w.source.t.Helper()
	n += w.written.Load()
	awaitTrue(w.source.t, "the writer continues", func() bool { return w.written.Load() >= n })
}

func (w *randomWriter) awaitRejection() {
	w.source.t.Helper()
	awaitTrue(w.source.t, "the frozen source rejects the writer", w.rejected.Load)
}
