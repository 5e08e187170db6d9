package lsm

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The mover moves flushed tables of large values (keys that start with "v") out of Pebble's level 0 without rewriting
// them. It moves only tables of at least minMovedBytes. Without it, Pebble would rewrite level 0 once that has
// level0Tables tables. If the mover's queue exceeds its backlog limit, flushes wait for it, each for up to
// maxFlushDelay.

// Flushed values leave level 0 without being rewritten. A few deletions do not cause a rewrite either, but many
// deletions free their space.
func TestValuesAreWrittenOnce(t *testing.T) {
	const flushes = level0Tables + 1

	synctest.Test(t, func(t *testing.T) {
		d := openOn(t, vfs.NewMem())
		defer d.Close()

		key := func(i int) []byte { return fmt.Appendf(nil, "v%03d", i) }
		flushValue := func(i int) {
			if err := errors.Join(d.Set(key(i), make([]byte, minMovedBytes), pebble.NoSync), d.Flush()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		deleteValue := func(i int) {
			if err := d.DeleteSized(key(i), minMovedBytes, pebble.NoSync); err != nil {
				t.Fatal(err)
			}
		}

		for i := range flushes {
			flushValue(i)
		}
		if m := d.Metrics(); m.Levels[0].TablesCount > 0 {
			t.Errorf("level 0 has %d tables, want 0:\n%v", m.Levels[0].TablesCount, m)
		}
		if m := d.Metrics(); m.Total().TableBytesCompacted > 0 {
			t.Errorf("%d bytes were rewritten, want 0:\n%v", m.Total().TableBytesCompacted, m)
		}

		deleteValue(0)
		deleteValue(flushes / 3)
		flushValue(flushes)
		if m := d.Metrics(); m.Total().TableBytesCompacted > 0 {
			t.Errorf("%d bytes were rewritten after two deletions, want 0:\n%v", m.Total().TableBytesCompacted, m)
		}

		for i := range flushes + 1 {
			deleteValue(i)
		}
		flushValue(flushes + 1)
		if m := d.Metrics(); m.Total().TablesSize > 2*minMovedBytes {
			t.Errorf("size after deleting all = %d, want at most %d:\n%v", m.Total().TablesSize, 2*minMovedBytes, m)
		}
	})
}

// slowOpenFS delays each opening of a table for reading, which a move does once.
type slowOpenFS struct {
	vfs.FS
	delay time.Duration
}

func (s slowOpenFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if isTable(name) {
		<-time.After(s.delay)
	}
	return s.FS.Open(name, options...)
}

// timeFlush flushes a new value that is large enough to be moved, and returns how long that takes.
func timeFlush(t *testing.T, d db, i int) time.Duration {
	t.Helper()
	began := time.Now()
	key := fmt.Appendf(nil, "v%03d", i)
	if err := errors.Join(d.Set(key, make([]byte, minMovedBytes), pebble.NoSync), d.Flush()); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

// TestFlushesKeepPaceWithMoves checks that level 0 stays below its limit when the writes are faster than the moves.
func TestFlushesKeepPaceWithMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openOn(t, slowOpenFS{vfs.NewMem(), maxFlushDelay / 10})
		defer d.Close()

		for i := range 2 * level0Tables {
			timeFlush(t, d, i)
			if got := d.Metrics().Levels[0].TablesCount; got >= level0Tables {
				t.Fatalf("level 0 has %d tables after %d flushes, want fewer than %d", got, i+1, level0Tables)
			}
		}
	})
}

// A stalled mover does not delay flushes while its backlog is small. With a larger backlog, it delays each flush by
// only maxFlushDelay.
func TestFlushDelayIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openOn(t, slowOpenFS{vfs.NewMem(), time.Hour})
		defer d.Close()

		// The first table does not count towards the backlog, because the stalled move has dequeued it. The backlog is
		// therefore exceeded only after backlog+2 flushes.
		undelayed := d.mover.backlog + 2
		for i := range undelayed {
			if got := timeFlush(t, d, i); got != 0 {
				t.Fatalf("flush %d took %v, want no delay", i+1, got)
			}
			synctest.Wait()
		}

		if got := timeFlush(t, d, undelayed); got != maxFlushDelay {
			t.Errorf("a flush beyond the backlog took %v, want %v", got, maxFlushDelay)
		}
	})
}

// Closing the database while the mover waits for a stalled disk must not panic.
func TestCloseWhileTheMoverIsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openOn(t, slowOpenFS{vfs.NewMem(), 2 * moveTimeout})
		if err := errors.Join(d.Set([]byte("v1"), make([]byte, minMovedBytes), pebble.NoSync), d.Flush()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()

		if err := d.Close(); err != nil {
			t.Error(err)
		}
		// The mover's compaction may also start only after the database was closed.
		compactUnlessClosed(t.Context(), d.DB, []byte("v"), []byte("w"))
	})
}

// openOn opens or creates generation 1 of a small store.
func openOn(t *testing.T, fs vfs.FS) db {
	t.Helper()
	e := New("store", Options{
		FS:              fs,
		MemTableBytes:   4 * minMovedBytes,
		BlockCacheBytes: minMovedBytes,
		Logger:          pebble.DefaultLogger,
	})

	opened, err := e.Open(1, false, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	return opened.(db)
}
