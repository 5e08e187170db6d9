package lsm

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// openOn opens or creates generation 1 of a small store.
func openOn(t *testing.T, fs vfs.FS) db {
	t.Helper()
	options := Options{FS: fs, MemTableBytes: 2 << 20, BlockCacheBytes: 512 << 10, Logger: pebble.DefaultLogger}
	return openWith(t, options, func(err error) { t.Error(err) })
}

func openWith(t *testing.T, o Options, onCorruption func(error)) db {
	t.Helper()
	opened, err := New("store", o).Open(1, false, onCorruption)
	must(t, err)
	return opened.(db)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
