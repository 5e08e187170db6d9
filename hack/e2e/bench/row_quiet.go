package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// The rows of this file measure what a small cluster costs while it has little or nothing to do.

// quietSizes are the durations and counts of these rows.
type quietSizes struct {
	idle time.Duration
	// steady must be long enough to fill the buffers that grow with the writes, such as memtables and the tail of
	// the log.
	steady    time.Duration
	burstPuts int
	rest      time.Duration // from the end of a load until the memory is measured
}

// idleRow measures a new cluster whose clients send nothing.
func idleRow(sizes quietSizes) workload {
	const name = "idle"
	return workload{
		name: name,
		observe: func(ctx context.Context, t *trial) error {
			pause(ctx, sizes.idle/4) // the start is not idle time
			if err := t.recordIdleCPU(ctx, name, sizes.idle, atMost(0.7)); err != nil {
				return err
			}

			_, anonymous, memoryErr := t.group.Memory()
			program, programErr := t.group.ProgramMemory()
			t.recordFigure(figure{name, "anonymous", "MiB", 0, bar{}}, mebibytes(anonymous))
			t.recordFigure(figure{name, "with the program", "MiB", 0, atMost(1)}, mebibytes(anonymous+program))
			return errors.Join(memoryErr, programErr)
		},
	}
}

// steadyRow updates keys at a fixed, low rate, as the controllers of a small Kubernetes cluster do.
func steadyRow(sizes quietSizes) workload {
	const (
		name          = "2000 keys of 4 KB, 80 puts a second"
		stored        = keys(2000)
		putsPerSecond = 80
	)
	put := putKey(stored.key, 4000)

	observe := func(ctx context.Context, t *trial) error {
		random := rand.New(rand.NewPCG(t.seed, 0))
		var memory []float64

		got, err := t.group.metered(ctx, name, sizes.steady, func() (tally, error) {
			began := time.Now()
			for i := range int(sizes.steady.Seconds()) * putsPerSecond {
				pause(ctx, time.Until(began.Add(time.Duration(i)*time.Second/putsPerSecond)))
				if _, err := t.group.clients[0].Do(ctx, put(random.IntN(int(stored)), random)); err != nil {
					return tally{}, err
				}

				if i%putsPerSecond == 0 {
					_, anonymous, err := t.group.Memory()
					if err != nil {
						return tally{}, err
					}
					memory = append(memory, mebibytes(anonymous))
				}
			}
			return tally{elapsed: time.Since(began)}, nil
		})
		if err != nil {
			return err
		}

		// Memory rises and falls with each garbage collection, so one sample says little.
		lastQuarter := memory[len(memory)*3/4:]
		t.recordCPU(name, got, atMost(0.8))
		t.recordFigure(figure{name, "anonymous", "MiB", 0, atMost(1)}, median(lastQuarter))
		return nil
	}

	return workload{
		name:    name,
		setUp:   func(ctx context.Context, t *trial) error { return t.putEach(ctx, int(stored), put) },
		observe: observe,
	}
}

// burstRows measure what is left of a load some time after its end.
func burstRows(sizes quietSizes) []workload {
	const stored = 10_000
	put := putKey(func(i int) string { return keys(stored).key(i % stored) }, valueBytes)

	burst := restRow(fmt.Sprintf("after %d puts", sizes.burstPuts), sizes.rest, atMost(1))
	burst.setUp = func(ctx context.Context, t *trial) error { return t.putEach(ctx, sizes.burstPuts, put) }

	compacted := restRow(fmt.Sprintf("after %d puts and a compaction", 3*sizes.burstPuts), sizes.rest, atMost(1.2))
	compacted.setUp = func(ctx context.Context, t *trial) error {
		if err := t.putEach(ctx, 2*sizes.burstPuts, put); err != nil {
			return err
		}
		return compactAll(ctx, t)
	}

	return []workload{burst, compacted}
}

// burstOfGetsRow measures what is left of bursts with reads, which fill caches that puts do not use.
func burstOfGetsRow(sizes quietSizes) workload {
	const (
		small, large = 10_000, 2000 // keys with values of valueBytes, and of 4 KB
		stored       = keys(small + large)
		bursts       = 2
	)
	putSmall := putKey(func(i int) string { return stored.key(i % small) }, valueBytes)
	putLarge := putKey(func(i int) string { return stored.key(small + i) }, 4000)
	get := func(_ int, random *rand.Rand) clientv3.Op {
		return clientv3.OpGet(stored.key(random.IntN(int(stored))))
	}

	row := restRow(fmt.Sprintf("after %d puts and gets each", bursts*sizes.burstPuts), 2*sizes.rest, atMost(1.3))
	row.setUp = func(ctx context.Context, t *trial) error {
		if err := t.putEach(ctx, large, putLarge); err != nil {
			return err
		}

		for range bursts {
			if err := t.putEach(ctx, sizes.burstPuts, putSmall); err != nil {
				return err
			}
			if err := t.sendEach(ctx, t.clients, sizes.burstPuts, get); err != nil {
				return err
			}
		}
		return nil
	}
	return row
}

// restRow measures the CPU time during a rest, and the memory before and after it.
func restRow(name string, rest time.Duration, memory bar) workload {
	return workload{
		name:       name,
		skipSettle: true,
		observe: func(ctx context.Context, t *trial) error {
			_, before, beforeErr := t.group.Memory()
			cpuErr := t.recordIdleCPU(ctx, name, rest, atMost(1))
			_, after, afterErr := t.group.Memory()

			t.recordFigure(figure{name, "anonymous at once", "MiB", 0, bar{}}, mebibytes(before))
			t.recordFigure(figure{name, fmt.Sprintf("anonymous after %v", rest), "MiB", 0, memory}, mebibytes(after))
			return errors.Join(beforeErr, cpuErr, afterErr)
		},
	}
}

// putEach sends the writes 0 to n-1 from many clients, each in a request of its own. Transactions would raise the
// memory of etcd, which keeps a fixed number of log entries.
func (t *trial) putEach(ctx context.Context, n int, write keyWrite) error {
	return t.sendEach(ctx, t.clients, n, write)
}

// sendEach sends the requests 0 to n-1 from the given number of clients.
func (t *trial) sendEach(ctx context.Context, clients, n int, request func(int, *rand.Rand) clientv3.Op) error {
	all, ctx := errgroup.WithContext(ctx)
	for first := range clients {
		all.Go(func() error {
			c := t.group.clients[first%len(t.group.clients)]
			random := rand.New(rand.NewPCG(t.seed, uint64(first)))

			for i := first; i < n; i += clients {
				if _, err := c.Do(ctx, request(i, random)); err != nil {
					return fmt.Errorf("request %d of %d: %w", i, n, err)
				}
			}
			return nil
		})
	}
	return all.Wait()
}

// recordIdleCPU sends nothing for a time, and records the CPU time that the members use meanwhile.
func (t *trial) recordIdleCPU(ctx context.Context, row string, d time.Duration, asked bar) error {
	got, err := t.group.metered(ctx, row, d, func() (tally, error) {
		pause(ctx, d)
		return tally{elapsed: d}, ctx.Err()
	})
	if err == nil {
		t.recordCPU(row, got, asked)
	}
	return err
}

func (t *trial) recordCPU(row string, got tally, asked bar) {
	t.recordFigure(figure{row, "server CPU", "% of a core", 1, asked}, 100*got.used.cpu.Seconds()/got.elapsed.Seconds())
}

// recordFigure adds a figure and prints it.
func (t *trial) recordFigure(f figure, value float64) {
	t.add(f, value)
	t.progress("    %-9s %s: %s: %.*f %s", t.group.system.Name, f.Workload, f.Quantity, f.digits, value, f.Unit)
}
