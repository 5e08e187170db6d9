package kv

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/unix"
)

// benchKeys is the number of keys in the benchmarks' stores.
const benchKeys = 200_000

func benchKey(i uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte("/registry/bench/"), i*0x9e3779b97f4a7c15)
}

// loadGenerator creates committed entries with one put each, as on a busy member.
type loadGenerator struct {
	rng   *rand.Rand
	index uint64
	value []byte
	keys  uint64
}

func newLoadGenerator(keys uint64) *loadGenerator {
	return &loadGenerator{rng: rand.New(rand.NewPCG(1, 2)), value: make([]byte, 256), keys: keys}
}

func (f *loadGenerator) batch(entries []Entry) []Entry {
	for i := range entries {
		f.index++
		c := Command{
			ID:    CommandID{Origin: 0xabcdef0123456789, Incarnation: 1, Seq: f.index},
			Floor: f.index - min(f.index, 200),
			Txn: Txn{Success: []Op{{
				Put: &PutRequest{Key: benchKey(f.rng.Uint64N(f.keys)), Value: f.value},
			}}},
		}
		entries[i] = Entry{Index: f.index, Term: 1, Command: c.AppendTo(entries[i].Command[:0])}
	}
	return entries
}

func (f *loadGenerator) fill(b *testing.B, s *Store) {
	for i := range f.keys {
		c := Command{
			ID:    CommandID{Origin: 1, Incarnation: 1, Seq: i},
			Floor: i,
			Txn:   Txn{Success: []Op{{Put: &PutRequest{Key: benchKey(i), Value: f.value}}}},
		}
		f.index++
		if _, err := s.Apply([]Entry{{Index: f.index, Term: 1, Command: c.AppendTo(nil)}}, 0, nil); err != nil {
			b.Fatal(err)
		}
	}
	// Pending compactions must not be part of the measurement.
	pebble := s.gen.db.(interface {
		Compact(ctx context.Context, start, end []byte, parallelize bool) error
	})
	if err := errors.Join(s.Flush(), pebble.Compact(b.Context(), []byte{'k'}, []byte{'z'}, false)); err != nil {
		b.Fatal(err)
	}
}

// cpuTime returns the processor time used by this process, in ns. Unlike wall-clock time it excludes other processes
// and includes the database's background work.
func cpuTime(b testing.TB) int64 {
	b.Helper()
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return u.Utime.Nano() + u.Stime.Nano()
}

// BenchmarkApply measures one put on one member, in batches of several sizes.
func BenchmarkApply(b *testing.B) {
	for _, size := range []int{1, 16, 256} {
		b.Run(fmt.Sprint("batch=", size), func(b *testing.B) {
			s := mustOpen(b, b.TempDir(), Options{})
			defer mustClose(b, s)

			f := newLoadGenerator(benchKeys)
			f.fill(b, s)
			entries := make([]Entry, size)
			b.ReportAllocs()
			b.ResetTimer()
			cpu := cpuTime(b)
			for done := 0; done < b.N; done += size {
				mustApply(b, s, f.batch(entries))
			}

			b.ReportMetric(float64(cpuTime(b)-cpu)/float64(b.N), "cpu-ns/op")
		})
	}
}

// BenchmarkCreate measures the put of a new key at a random position, which also updates the store's key counts.
func BenchmarkCreate(b *testing.B) {
	s := mustOpen(b, b.TempDir(), Options{})
	defer mustClose(b, s)

	f := newLoadGenerator(1 << 60)
	entries := make([]Entry, 16)
	cpu := cpuTime(b)
	for done := 0; done < b.N; done += len(entries) {
		mustApply(b, s, f.batch(entries))
	}
	b.ReportMetric(float64(cpuTime(b)-cpu)/float64(b.N), "cpu-ns/op")
}

// BenchmarkRange reads one key: always the same, a random existing one, and a missing one.
func BenchmarkRange(b *testing.B) {
	s := mustOpen(b, b.TempDir(), Options{})
	defer mustClose(b, s)

	f := newLoadGenerator(benchKeys)
	f.fill(b, s)
	for name, key := range map[string]func() []byte{
		"hot":     func() []byte { return benchKey(7) },
		"random":  func() []byte { return benchKey(f.rng.Uint64N(f.keys)) },
		"missing": func() []byte { return benchKey(f.keys + f.rng.Uint64N(f.keys)) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			cpu := cpuTime(b)
			for range b.N {
				if _, err := s.Read(b.Context(), Txn{Success: []Op{{Range: &RangeRequest{Key: key()}}}}); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(cpuTime(b)-cpu)/float64(b.N), "cpu-ns/op")
		})
	}

	b.Run("list=100", func(b *testing.B) {
		b.ReportAllocs()
		for range b.N {
			r := &RangeRequest{Key: []byte("/registry/bench/\x00"), End: []byte("/registry/bench/\x10"), Limit: 100}
			if _, err := s.Read(b.Context(), Txn{Success: []Op{{Range: r}}}); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkRevoke measures the cost per lease of revoking leases with one key each, 64 leases per command.
func BenchmarkRevoke(b *testing.B) {
	s := mustOpen(b, b.TempDir(), Options{})
	defer mustClose(b, s)

	const together = 64
	f := newLoadGenerator(benchKeys)
	f.fill(b, s)
	ids := func(n int) (from, to int64) { return int64(n*together + 1), int64((n + 1) * together) }

	apply := func(commands ...Command) {
		var entries []Entry
		for _, c := range commands {
			f.index++
			c.ID, c.Floor = CommandID{Origin: 1, Incarnation: 2, Seq: f.index}, f.index-min(f.index, 200)
			entries = append(entries, Entry{Index: f.index, Term: 1, Command: c.AppendTo(nil)})
		}
		mustApply(b, s, entries)
	}

	n := max(b.N/together, 1)
	for i := range n {
		var commands []Command
		for id, to := ids(i); id <= to; id++ {
			key := binary.BigEndian.AppendUint64([]byte("leased/"), uint64(id))
			put := Op{Put: &PutRequest{Key: key, Value: f.value, Lease: id}}
			commands = append(commands, Command{Grant: &Lease{ID: id, TTL: 60}}, commandOf(put))
		}
		apply(commands...)
	}

	b.ReportAllocs()
	b.ResetTimer()
	cpu := cpuTime(b)
	for i := range n {
		r := Revocation{}
		for id, to := ids(i); id <= to; id++ {
			r.Leases = append(r.Leases, id)
		}
		apply(Command{Revoke: &r})
	}

	b.ReportMetric(float64(cpuTime(b)-cpu)/float64(n*together), "cpu-ns/op")
	if len(s.leases) > 0 {
		b.Fatalf("%d leases are left, want 0", len(s.leases))
	}
}

// BenchmarkLargeValues puts and lists values of 10 KB that do not compress, and that do not fit into the block cache.
func BenchmarkLargeValues(b *testing.B) {
	const keys = 10_000
	w, s := &entryBuilder{}, mustOpen(b, b.TempDir(), Options{})
	defer mustClose(b, s)

	value := noise(10_000)
	put := func(i int) { mustApply(b, s, []Entry{w.entry(Op{Put: &PutRequest{Key: numbered(i), Value: value}})}) }
	for i := range keys {
		put(i)
	}

	rng := rand.New(rand.NewPCG(1, 2))
	measure := func(name string, op func(key int)) {
		b.Run(name, func(b *testing.B) {
			cpu := cpuTime(b)
			for range b.N {
				op(rng.IntN(keys))
			}
			b.ReportMetric(float64(cpuTime(b)-cpu)/float64(b.N), "cpu-ns/op")
		})
	}

	measure("put", put)
	measure("list=30", func(i int) {
		list := Op{Range: &RangeRequest{Key: numbered(i), End: numbered(i + 30)}}
		_, err := s.Read(b.Context(), Txn{Success: []Op{list}})
		must(b, err)
	})
}
