package kv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/version"
)

// exportedChunk is one exported chunk and the key of its first row.
type exportedChunk struct{ first, rows []byte }

func exportFrom(t testing.TB, v *View, from []byte) (all []exportedChunk) {
	t.Helper()
	if err := v.ExportFrom(from, func(first, chunk []byte) error {
		all = append(all, exportedChunk{bytes.Clone(first), bytes.Clone(chunk)})
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// filledStore returns a store with n keys and values of size bytes. The keys are written in a scattered order.
func filledStore(t testing.TB, o Options, n, size int) *Store {
	t.Helper()
	s := mustOpen(t, "filled", o)
	const batchSize = 20
	// 7919 is prime, so multiplying by it permutes the key numbers.
	key := func(i uint64) string { return fmt.Sprintf("%08d", i*7919%uint64(n)) }
	for i := uint64(1); i <= uint64(n); i += batchSize {
		mustApply(t, s, puts(i, min(i+batchSize-1, uint64(n)), key, string(noise(size))))
	}
	return s
}

// An export that resumes at any chunk produces the same chunks as the complete export, despite concurrent writes,
// flushes and compactions.
func TestExportFromEveryChunk(t *testing.T) {
	const keys = 900
	s := filledStore(t, smallOptions(vfs.NewMem()), keys, 3000)
	defer mustClose(t, s)

	v := s.View()
	defer mustClose(t, v)

	complete := exportFrom(t, v, nil)
	if len(complete) < 8 {
		t.Fatalf("the export has %d chunks, want at least 8", len(complete))
	}

	for i := range complete {
		// Overwrite a key and flush, which must not affect the view.
		index := s.Applied().Index + 1
		existingKey := func(index uint64) string { return fmt.Sprintf("%08d", index%keys) }
		mustApply(t, s, puts(index, index, existingKey, "other"))
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}

		rest := exportFrom(t, v, complete[i].first)
		if len(rest) != len(complete)-i {
			t.Fatalf("from chunk %d: %d chunks, want %d", i, len(rest), len(complete)-i)
		}

		for k, c := range rest {
			if !bytes.Equal(c.first, complete[i+k].first) || !bytes.Equal(c.rows, complete[i+k].rows) {
				t.Fatalf("from chunk %d: chunk %d differs from the complete export", i, i+k)
			}
		}
	}

	if rest := exportFrom(t, v, []byte("z")); len(rest) != 0 {
		t.Fatalf("an export that starts after the last row has %d chunks, want 0", len(rest))
	}
}

// pebbleOf returns the Pebble database of a store.
func pebbleOf(s *Store) interface {
	Metrics() *pebble.Metrics
	Compact(ctx context.Context, start, end []byte, parallelize bool) error
} {
	return s.gen.db.(interface {
		Metrics() *pebble.Metrics
		Compact(ctx context.Context, start, end []byte, parallelize bool) error
	})
}

// TestExportKeepsBlockCache exports a state that is far larger than the block cache. Blocks that clients read
// frequently must still be in the cache afterwards.
func TestExportKeepsBlockCache(t *testing.T) {
	s := filledStore(t, Options{
		FS:              vfs.NewMem(),
		MemTableBytes:   1 << 20,
		BlockCacheBytes: 2 << 20,
		CacheSlots:      16,
	}, 5000, 4000)
	defer mustClose(t, s)

	// Pending compactions would evict blocks from the cache as well.
	if err := errors.Join(s.Flush(), pebbleOf(s).Compact(t.Context(), []byte{'k'}, []byte{'z'}, false)); err != nil {
		t.Fatal(err)
	}

	readHotKeys := func() (cacheMisses int64) {
		before := pebbleOf(s).Metrics().BlockCache.Misses
		for i := range 100 {
			res, err := s.Read(t.Context(), get(fmt.Sprintf("%08d", i)))
			if err != nil || res.Responses[0].Range.Count != 1 {
				t.Fatalf("get of key %d = %v, %v; want one key", i, res, err)
			}
		}
		return pebbleOf(s).Metrics().BlockCache.Misses - before
	}

	// The first read shows how many misses the keys cause without the cache. Further reads make their blocks hot.
	cold := readHotKeys()
	for range 5 {
		readHotKeys()
	}

	v := s.View()
	defer mustClose(t, v)

	size, chunks := 0, 0
	if err := v.Export(func(chunk []byte) error {
		size += len(chunk)
		chunks++
		if chunks%8 == 0 { // after every 2 MiB, which is the size of the cache
			readHotKeys()
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}

	if misses := readHotKeys(); misses > cold/4 {
		t.Errorf("%d cache misses after an export of %d bytes, want at most %d", misses, size, cold/4)
	}
}

// TestImportOfManyTables imports a state that is larger than one table.
func TestImportOfManyTables(t *testing.T) {
	fs := vfs.NewMem()
	options := smallOptions(fs)
	options.valueFilesFrom = version.ValueFiles // the store has an earlier version, so its values are in the tables
	source, s := filledStore(t, options, 900, 3000), mustOpen(t, "s", options)
	defer mustClose(t, source)
	defer mustClose(t, s)

	in, err := s.BeginImport()
	if err != nil {
		t.Fatal(err)
	}

	v := source.View()
	defer mustClose(t, v)

	if err := v.Export(in.Add); err != nil {
		t.Fatal(err)
	}
	// The import builds the store's second database (generation), and collects its tables in this directory first.
	if names, err := fs.List("s/gen-0000000000000002-tables"); err != nil || len(names) < 10 {
		t.Fatalf("tables of the import = %q (error %v), want at least 10", names, err)
	}
	if _, err := in.Finish(); err != nil {
		t.Fatal(err)
	}
	if n := (pebbleEngine{fs}).generations("s"); n != 2 {
		t.Fatalf("%d database directories after Finish, want 2", n)
	}

	if err := s.Switch(in); err != nil {
		t.Fatal(err)
	}
	if a, b := hashOf(t, s), hashOf(t, source); a != b {
		t.Fatalf("state %s, want %s", a, b)
	}
}

// An import rejects rows that are not in strictly ascending order.
func TestImportRejectsUnsortedRows(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		s := filledStore(t, g.options("filled"), 300, 3000)
		defer mustClose(t, s)

		v := s.View()
		defer mustClose(t, v)

		all := exportFrom(t, v, nil)
		for name, order := range map[string][]int{"repeated": {0, 0}, "backwards": {1, 0}} {
			in, err := s.BeginImport()
			if err != nil {
				t.Fatal(err)
			}
			if err := in.Add(all[order[0]].rows); err != nil {
				t.Fatal(err)
			}
			if err := in.Add(all[order[1]].rows); !errors.Is(err, ErrMalformed) {
				t.Errorf("%s: got %v, want ErrMalformed", name, err)
			}

			if err := in.Discard(); err != nil {
				t.Fatal(err)
			}
		}

		if n := g.generations("filled"); n != 1 {
			t.Fatalf("%d databases after Discard, want 1", n)
		}
	})
}

// BenchmarkImport imports a state of 128 MiB on the machine's disk.
func BenchmarkImport(b *testing.B) {
	source := mustOpen(b, "source", Options{FS: vfs.NewMem()})
	defer mustClose(b, source)

	const n, size = 128 << 10, 1 << 10
	value := noise(size)
	for i := uint64(1); i <= n; i += 64 {
		for j := range value {
			value[j] = byte(uint64(j) * i >> 5)
		}
		mustApply(b, source, puts(i, i+63, func(i uint64) string {
			return fmt.Sprintf("%08d", i*7919%n)
		}, string(value)))
	}

	v := source.View()
	defer mustClose(b, v)

	s := mustOpen(b, b.TempDir(), Options{})
	defer mustClose(b, s)

	b.SetBytes(n * size)
	before := cpuTime(b)
	for b.Loop() {
		in, err := s.BeginImport()
		if err != nil {
			b.Fatal(err)
		}
		if err := v.Export(in.Add); err != nil {
			b.Fatal(err)
		}
		if _, err := in.Finish(); err != nil {
			b.Fatal(err)
		}

		if err := in.Discard(); err != nil {
			b.Fatal(err)
		}
	}

	b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N)/1e6, "cpu-ms/op")
}
