package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// largeRows returns the rows with values of 10 KB that do not compress, such as encrypted objects.
func largeRows(k keys) []workload {
	const size, listed = 10_000, 30

	updates := incompressiblePuts("10 KB, updates", k, size, 64)
	updates.rate = atLeast(1.3)
	updates.setUp = func(ctx context.Context, t *trial) error {
		// Real keys are not created in key order. That order would put the values of a list next to each other in a
		// store that sorts values by revision.
		order := rand.New(rand.NewPCG(t.seed, 0)).Perm(int(k))
		return t.writeKeys(ctx, int(k), putKey(func(i int) string { return k.key(order[i]) }, size))
	}

	getOne := func(ctx context.Context, c *clientv3.Client, w *worker) error {
		return readKeys(ctx, c, clientv3.OpGet(k.random(w)), 1, size)
	}
	getRange := func(ctx context.Context, c *clientv3.Client, w *worker) error {
		first := w.rng.IntN(int(k) - listed)
		return readKeys(ctx, c, clientv3.OpGet(k.key(first), clientv3.WithRange(k.key(first+listed))), listed, size)
	}
	getPages := func(ctx context.Context, c *clientv3.Client, _ *worker) error {
		revision, err := currentRevision(ctx, c.ActiveConnection())
		if err != nil {
			return err
		}

		count, err := list(ctx, c.ActiveConnection(), keyPrefix, revision, listPage)
		if err == nil && count != int(k) {
			err = fmt.Errorf("the list has %d keys, want %d", count, k)
		}
		return err
	}

	return []workload{
		updates,
		{name: "10 KB, random gets", clients: 64, do: getOne},
		{name: "10 KB, list of 30", clients: 8, do: getRange},
		{name: "10 KB, list in pages", clients: 1, cpu: atMost(1), do: getPages},
	}
}

// incompressiblePuts returns a row in which clients put new random bytes to random keys.
func incompressiblePuts(name string, k keys, size, clients int) workload {
	return workload{
		name:    name,
		clients: clients,
		writes:  true,
		size:    size,
		do: func(ctx context.Context, c *clientv3.Client, w *worker) error {
			fillRandom(w.value, w.rng)
			_, err := c.Put(ctx, k.random(w), string(w.value))
			return err
		},
	}
}
