package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

// largeRows returns the rows with values of 10 KB that do not compress, such as encrypted objects.
func largeRows(k keys) []workload {
	const size, listed = 10_000, 30

	updates := incompressiblePuts("10 KB, updates", k, size, 64)
	updates.rate = atLeast(1.3)
	updates.setUp = preload(k, int(k), size)

	getOne := func(ctx context.Context, c *clientv3.Client, w *worker) error {
		return readKeys(ctx, c, clientv3.OpGet(k.random(w)), 1, size)
	}
	getRange := func(ctx context.Context, c *clientv3.Client, w *worker) error {
		first := w.rng.IntN(int(k) - listed)
		return readKeys(ctx, c, clientv3.OpGet(k.key(first), clientv3.WithRange(k.key(first+listed))), listed, size)
	}
	getPages := func(ctx context.Context, c *clientv3.Client, _ *worker) error {
		return listInPages(ctx, c.ActiveConnection(), k)
	}

	return []workload{
		updates,
		{name: "10 KB, random gets", clients: 64, do: getOne},
		{name: "10 KB, list of 30", clients: 8, do: getRange},
		{name: "10 KB, list in pages", clients: 1, cpu: atMost(1), do: getPages},
	}
}

// listInPages lists the keys at the current revision, and checks their number.
func listInPages(ctx context.Context, conn *grpc.ClientConn, k keys) error {
	revision, err := currentRevision(ctx, conn)
	if err != nil {
		return err
	}

	count, err := list(ctx, conn, keyPrefix, revision, listPage)
	if err == nil && count != int(k) {
		err = fmt.Errorf("the list has %d keys, want %d", count, k)
	}
	return err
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

// busyListRow measures a list of 200 KB while many clients of the same user list 5 MB in values of the given size.
func busyListRow(size int) workload {
	const (
		listers     = 100
		largeBytes  = 5_000_000
		smallKeys   = 20
		smallSize   = 10_000
		smallPrefix = "small/"
	)
	name := fmt.Sprintf("list among lists of %d keys", largeBytes/size)
	largePrefix := fmt.Sprintf("large/%d/", size)

	setUp := func(ctx context.Context, t *trial) error {
		small := putKey(func(i int) string { return fmt.Sprint(smallPrefix, i) }, smallSize)
		large := putKey(func(i int) string { return fmt.Sprint(largePrefix, i) }, size)
		if err := t.writeKeys(ctx, smallKeys, small); err != nil {
			return err
		}
		return t.writeKeys(ctx, largeBytes/size, large)
	}

	observe := func(ctx context.Context, t *trial) error {
		// The measured client has its own connections, unless there is only one client.
		measured := t.group.clients[0]
		others := t.group.clients[len(t.group.clients)/2:]
		revision, err := currentRevision(ctx, measured.ActiveConnection())
		if err != nil {
			return err
		}

		began := time.Now()
		running := func() bool { return time.Since(began) < t.warm+t.measured }
		all, ctx := errgroup.WithContext(ctx)
		peak := t.group.watchMemory(ctx)

		var largeLists atomic.Int64
		for i := range listers {
			all.Go(func() (err error) {
				for err == nil && running() {
					_, err = list(ctx, others[i%len(others)].ActiveConnection(), largePrefix, revision, 0)
					largeLists.Add(1)
				}
				return err
			})
		}

		var seconds []float64
		all.Go(func() error {
			pause(ctx, t.warm)
			for {
				sent := time.Now()
				_, err := list(ctx, measured.ActiveConnection(), smallPrefix, revision, 0)
				seconds = append(seconds, time.Since(sent).Seconds())
				if err != nil || !running() {
					return err
				}
			}
		})
		if err := all.Wait(); err != nil {
			return err
		}

		rate := float64(largeLists.Load()) / time.Since(began).Seconds()
		t.recordFigure(figure{name, "p50", "ms", 0, atMost(1)}, 1000*median(seconds))
		t.recordFigure(figure{name, "large lists", "/s", 0, atLeast(1)}, rate)
		t.recordFigure(figure{name, "peak anonymous", "MiB", 0, atMost(1)}, mebibytes(peak.Load()))
		return nil
	}

	return workload{name: name, setUp: setUp, observe: observe}
}
