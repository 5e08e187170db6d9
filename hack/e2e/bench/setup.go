package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// keyWrite returns a write of key number i.
type keyWrite func(i int, random *rand.Rand) clientv3.Op

// putKey puts a value of size random bytes.
func putKey(key func(int) string, size int) keyWrite {
	return func(i int, random *rand.Rand) clientv3.Op {
		value := make([]byte, size)
		fillRandom(value, random)
		return clientv3.OpPut(key(i), string(value))
	}
}

// deleteKey deletes a single key, as the user of a lock or a queue does. A store may record the deletion of a whole
// range in a cheaper way.
func deleteKey(key func(int) string) keyWrite {
	return func(i int, _ *rand.Rand) clientv3.Op { return clientv3.OpDelete(key(i)) }
}

// writeKeys applies the writes in order to each of the keys 0 to n-1. A transaction has one write for batch keys.
func (t *trial) writeKeys(ctx context.Context, n int, writes ...keyWrite) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(loaders)

	for from := 0; from < n; from += batch {
		all.Go(func() error {
			c := t.group.clients[from/batch%len(t.group.clients)]
			random := rand.New(rand.NewPCG(t.seed, uint64(from)))

			for _, write := range writes {
				var ops []clientv3.Op
				for i := from; i < min(from+batch, n); i++ {
					ops = append(ops, write(i, random))
				}
				if _, err := c.Txn(ctx).Then(ops...).Commit(); err != nil {
					return fmt.Errorf("write keys from %d: %w", from, err)
				}
			}
			return nil
		})
	}

	return all.Wait()
}

// fillRandom replaces every byte, so that the value compresses neither alone nor together with earlier values.
func fillRandom(value []byte, random *rand.Rand) {
	for ; len(value) >= 8; value = value[8:] {
		binary.LittleEndian.PutUint64(value, random.Uint64())
	}
	for i := range value {
		value[i] = byte(random.Uint32())
	}
}
