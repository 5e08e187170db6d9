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

// TestValuesAreWrittenOnce: flushed values leave level 0 without being written again. A few deletions do not change
// that, and many deletions free their space.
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
		if m := d.Metrics(); m.Levels[0].TablesCount > 0 || m.Total().TableBytesCompacted > 0 {
			t.Errorf("tables stay in level 0, or were written again:\n%v", m)
		}

		deleteValue(0)
		deleteValue(flushes / 3)
		flushValue(flushes)
		if m := d.Metrics(); m.Total().TableBytesCompacted > 0 {
			t.Errorf("values were written again for two deletions:\n%v", m)
		}

		for i := range flushes + 1 {
			deleteValue(i)
		}
		flushValue(flushes + 1)
		if m := d.Metrics(); m.Total().TablesSize > 2*minMovedBytes {
			t.Errorf("deleted values keep their space:\n%v", m)
		}
	})
}

// stalledFS takes longer than moveTimeout to open a table for reading.
type stalledFS struct{ vfs.FS }

func (s stalledFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if isTable(name) {
		<-time.After(2 * moveTimeout)
	}
	return s.FS.Open(name, options...)
}

// TestCloseWhileTheMoverIsStalled: a member that stops on a stalled disk must not panic.
func TestCloseWhileTheMoverIsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openOn(t, stalledFS{vfs.NewMem()})
		if err := errors.Join(d.Set([]byte("v1"), make([]byte, minMovedBytes), pebble.NoSync), d.Flush()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()

		if err := d.Close(); err != nil {
			t.Error(err)
		}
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
