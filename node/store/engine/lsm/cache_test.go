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

// During flushes, blocks stay cached even if the memtables exceed the normal cache size. The extra space is given up
// when the flushes end.
func TestCacheSurvivesHeavyWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openOn(t, vfs.NewMem())
		defer d.Close()

		// Simulate memtables that wait to be flushed and use up the whole normal cache size.
		defer d.cache.Reserve(int(d.e.opts.BlockCacheBytes) + quietMemTables*int(d.e.opts.MemTableBytes))()

		for i := range 2 {
			key := fmt.Append(nil, "v", i)
			if err := errors.Join(d.Set(key, make([]byte, 1000), pebble.NoSync), d.Flush()); err != nil {
				t.Fatal(err)
			}

			_, closer, err := d.Get(key)
			if err != nil {
				t.Fatal(err)
			}
			if err := closer.Close(); err != nil {
				t.Fatal(err)
			}
			if d.cache.Size() == 0 {
				t.Error("cache size after a flush and a read = 0, want the block to be cached")
			}

			<-time.After(2 * busyTime)
			if size := d.cache.Size(); size != 0 {
				t.Errorf("cache size of the idle database = %d, want 0", size)
			}
		}
	})
}
