package lsm

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestHoldCache: a scan of 20 MiB does not fill a cache that is held, and holding a cache does not empty it.
func TestHoldCache(t *testing.T) {
	const mebibyte = 1 << 20
	e := New("store", Options{
		FS:              vfs.NewMem(),
		MemTableBytes:   mebibyte,
		BlockCacheBytes: 64 * mebibyte,
		Logger:          pebble.DefaultLogger,
	})
	opened, err := e.Open(1, false, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()

	key := func(i int) []byte { return fmt.Appendf(nil, "v%04d", i) }
	const rows, valueBytes = 1280, 16 << 10
	loader := opened.NewLoader()
	for i := range rows {
		err = errors.Join(err, loader.Set(key(i), make([]byte, valueBytes)))
	}
	if err := errors.Join(err, loader.Finish()); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		hold        bool
		least, most int64
	}{{true, 4, 10}, {false, 20, 22}, {true, 19, 22}} {
		opened.HoldCache(c.hold)
		for i := range rows {
			_, closer, err := opened.Get(key(i))
			if err != nil {
				t.Fatal(err)
			}
			closer.Close()
		}

		if size := opened.(db).cache.Size() / mebibyte; size < c.least || size > c.most {
			t.Errorf("hold %v: the cache has %d MiB, want %d to %d", c.hold, size, c.least, c.most)
		}
	}
}
