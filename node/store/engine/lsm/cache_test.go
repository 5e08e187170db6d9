package lsm

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestLimitCache: a scan of 20 MiB fills the cache only up to its limit, which can rise and fall.
func TestLimitCache(t *testing.T) {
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

	for _, c := range []struct{ limit, least, most int64 }{{0, 4, 10}, {30, 20, 22}, {1, 4, 10}} {
		opened.LimitCache(c.limit * mebibyte)
		for i := range rows {
			_, closer, err := opened.Get(key(i))
			if err != nil {
				t.Fatal(err)
			}
			closer.Close()
		}

		if size := opened.(db).cache.Size() / mebibyte; size < c.least || size > c.most {
			t.Errorf("with a limit of %d MiB the cache holds %d, want %d to %d", c.limit, size, c.least, c.most)
		}
	}
}
