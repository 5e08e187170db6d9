package etcdfile

import (
	"context"
	"errors"
	"runtime"
	"testing"
)

// These tests use the helpers in etcdfile_test.go: sample builds a store state, export writes it as a snapshot file,
// and read opens such a file.

// An open file needs one bit per key. The limit of 8 bytes per key allows for fixed costs, but is less than a key.
func TestOpenKeepsNoKeysInMemory(t *testing.T) {
	const keys = 20_000
	path := save(t, export(t, sample(t, keys, 1)))
	liveBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // emptying a sync.Pool takes two collections
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}

	before := liveBytes()
	f, err := Open(t.Context(), path, t.TempDir())
	must(t, err)
	defer f.Close()

	if held := liveBytes() - before; held > 8*keys {
		t.Errorf("an open file with %d keys holds %d bytes, want at most %d", f.Keys, held, 8*keys)
	}
}

// Canceling the context ends both an iteration and Open, and is not reported as damage.
func TestReadsEndWithTheirContext(t *testing.T) {
	path := save(t, export(t, sample(t, 10, 1)))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f, err := Open(ctx, path, t.TempDir())
	must(t, err)
	defer f.Close()

	var last error
	for _, last = range f.Contents.Versions {
		cancel()
	}
	if !errors.Is(last, context.Canceled) {
		t.Errorf("last error from Versions = %v, want context.Canceled", last)
	}

	if _, err := Open(ctx, path, t.TempDir()); !errors.Is(err, context.Canceled) || errors.Is(err, ErrInvalid) {
		t.Errorf("Open with a canceled context: error = %v, want context.Canceled and not ErrInvalid", err)
	}
}
