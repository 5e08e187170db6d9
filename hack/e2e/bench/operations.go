package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// puts returns the row in which clients overwrite random keys of the loaded set. Values of another size are put to
// separate keys.
func puts(k keys, size, clients int) workload {
	name, prefix := "put", ""
	if size != valueBytes {
		name, prefix = "put 1 KiB", "large/"
	}

	count, cpu := fmt.Sprintf("%d clients", clients), atMost(0.6)
	if clients == 1 { // a single client cannot share batches; saving more is not worth the complexity
		count, cpu = "1 client", atMost(0.8)
	}

	return workload{
		name:    name + ", " + count,
		clients: clients,
		writes:  true,
		size:    size,
		cpu:     cpu,
		do:      put(k, prefix),
	}
}

// put overwrites a random key.
func put(k keys, prefix string) operation {
	return func(ctx context.Context, c *clientv3.Client, w *worker) error {
		w.refresh()
		_, err := c.Put(ctx, prefix+k.random(w), string(w.value))
		return err
	}
}

// get reads the chosen key and checks the size of its value.
func get(choose func(*worker) string, options ...clientv3.OpOption) operation {
	return func(ctx context.Context, c *clientv3.Client, w *worker) error {
		return readKeys(ctx, c, clientv3.OpGet(choose(w), options...), 1, valueBytes)
	}
}

// readKeys sends a read, and checks that it returns count keys and that the first value has size bytes.
func readKeys(ctx context.Context, c *clientv3.Client, read clientv3.Op, count, size int) error {
	r, err := c.Do(ctx, read)
	if err != nil {
		return err
	}

	if kvs := r.Get().Kvs; len(kvs) != count || len(kvs[0].Value) != size {
		return fmt.Errorf("read of %s: %d keys, want %d with %d bytes each", read.KeyBytes(), len(kvs), count, size)
	}
	return nil
}

// mixed sends four linearizable reads for each put, all of random keys.
func mixed(k keys) operation {
	read, write := get(k.random), put(k, "")
	return func(ctx context.Context, c *clientv3.Client, w *worker) error {
		if w.rng.IntN(5) == 0 {
			return write(ctx, c, w)
		}
		return read(ctx, c, w)
	}
}

// keysOfOne is the number of keys of each client of compareAndSwap.
const keysOfOne = 8

// compareAndSwap updates a key if its revision has not changed, as kube-apiserver does. Every client has its own keys
// and remembers their revisions, so that only the first transaction for a key may fail its comparison.
func compareAndSwap(ctx context.Context, c *clientv3.Client, w *worker) error {
	key := fmt.Sprintf("swap/%06d/%d", w.i, w.rng.IntN(keysOfOne))
	known, seen := w.owned[key]
	w.refresh()
	r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", known)).
		Then(clientv3.OpPut(key, string(w.value))).Else(clientv3.OpGet(key)).Commit()

	switch {
	case err != nil:
		// The outcome is unknown: the next transaction reads the current revision.
		delete(w.owned, key)
		return err
	case r.Succeeded:
		w.owned[key] = r.Header.Revision
	case seen:
		return fmt.Errorf("key %s has changed since revision %d, although no other client writes it", key, known)
	default:
		w.owned[key] = r.Responses[0].GetResponseRange().Kvs[0].ModRevision
	}

	return nil
}
