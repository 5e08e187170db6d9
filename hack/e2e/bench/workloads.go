package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// operation is what a client repeats. Its latency is its duration, unless it sets worker.several.
type operation func(ctx context.Context, c *clientv3.Client, w *worker) error

// workload is one row of the comparison: an operation that clients repeat.
type workload struct {
	name    string
	clients int
	writes  bool
	// size is the size of a value in bytes; 0 means valueBytes.
	size int
	// cpu is the bar for the CPU time per operation. rate is the bar for the rate, if that is not etcd's rate.
	cpu  bar
	rate bar
	do   operation
	// prepare, if not nil, sets up what the clients need until ctx ends, and returns the operation.
	prepare func(ctx context.Context, clients []*clientv3.Client) (operation, error)
	// observe, if not nil, measures a row whose clients do not repeat an operation, and records its figures.
	observe func(context.Context, *trial) error
	// setUp, if not nil, writes the data for this row and the later rows of its part.
	setUp func(context.Context, *trial) error
	// skipSettle starts the row right after setUp, even if the members are not idle.
	skipSettle bool
	// baseline is the name of the row that does the same without history, if there is one.
	baseline string
}

// withHistory returns a copy of the row that has the original as its baseline.
func (wl workload) withHistory(name string) workload {
	wl.baseline = wl.name
	wl.name = name
	return wl
}

// workloads returns the rows of smallPart after loadName. many is the number of clients in most rows. Rows that write
// values of another size come last, because reads check the size of the loaded values.
func workloads(k keys, many int) []workload {
	return []workload{
		puts(k, valueBytes, 1),
		puts(k, valueBytes, 64),
		puts(k, valueBytes, many),
		puts(k, valueBytes, 1000),
		{name: "get, hot key", clients: many, do: get(func(*worker) string { return k.key(0) })},
		{name: "get, random keys", clients: many, do: get(k.random)},
		{name: "get serializable, random keys", clients: many, do: get(k.random, clientv3.WithSerializable())},
		{name: "txn, compare and swap", clients: many, writes: true, do: compareAndSwap},
		{name: "mixed, 4 gets to 1 put", clients: many, writes: true, do: mixed(k)},
		{name: "watch, put to event", clients: 64, writes: true, prepare: watcherGroup{watchers: 64, keys: 64}.prepare},
		{
			name:    "watch, fan-out to 1000",
			clients: 4,
			writes:  true,
			prepare: watcherGroup{watchers: 1000, keys: 4, prefix: true}.prepare,
		},
		{name: "lease keep-alive", clients: many, prepare: keepAlive(many)},
		puts(k, kibibyte, 1),
		puts(k, kibibyte, 64),
		puts(k, kibibyte, 1000),
	}
}

// The sizes of values in bytes.
const (
	valueBytes = 256
	kibibyte   = 1024
)

// loadName returns the name of the row for loading k keys.
func loadName(k keys) string { return fmt.Sprintf("load, %d keys", k) }

// distinct removes duplicate rows: --clients may be a number that is measured anyway.
func distinct(all []workload) []workload {
	seen := map[string]bool{}
	var kept []workload
	for _, wl := range all {
		if !seen[wl.name] {
			seen[wl.name] = true
			kept = append(kept, wl)
		}
	}
	return kept
}

// filter selects rows by name.
type filter struct {
	parts []string       // names of parts; nil for all
	only  string         // name of the only row; empty for all
	rows  *regexp.Regexp // pattern for names; nil for all
}

func (f filter) takes(name string) bool {
	return (f.only == "" || f.only == name) && (f.rows == nil || f.rows.MatchString(name))
}

// worker is the state of client i. It has its own random numbers.
type worker struct {
	i     int
	rng   *rand.Rand
	value []byte
	// owned holds the revisions of the client's keys, for compareAndSwap.
	owned map[string]int64
	// several are the latencies of an operation, if it has more than one.
	several []time.Duration
}

// refresh changes the value, so that it differs from the previous one.
func (w *worker) refresh() {
	for range 8 {
		w.value[w.rng.IntN(len(w.value))] = byte(w.rng.Uint32())
	}
}

func newWorker(seed uint64, i, size int) *worker {
	w := &worker{
		i:     i,
		rng:   rand.New(rand.NewPCG(seed, uint64(i))),
		value: make([]byte, size),
		owned: map[string]int64{},
	}
	for i := range w.value {
		w.value[i] = byte(w.rng.Uint32())
	}
	return w
}

// keys is the size of the loaded set; key returns the name of key i.
type keys int

const keyPrefix = "bench/"

func (k keys) key(i int) string { return fmt.Sprintf(keyPrefix+"%08d", i) }

func (k keys) random(w *worker) string { return k.key(w.rng.IntN(int(k))) }
