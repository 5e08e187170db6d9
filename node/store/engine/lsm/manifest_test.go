package lsm

import (
	"math"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The memory needed to open a database depends on its data, not on the number of flushes since it was last opened. Each
// flush adds a record to Pebble's manifest, which the next start has to replay, so the manifest must not grow without
// limit.
func TestOpenAfterLongUptimeNeedsLittleMemory(t *testing.T) {
	const (
		flushes = 1000
		kinds   = 8 // each flush writes one table for each kind of row
	)

	disk := vfs.NewMem()
	var memTableBytes int64
	synctest.Test(t, func(t *testing.T) {
		d := openOn(t, disk)
		memTableBytes = int64(d.e.opts.MemTableBytes)

		for range flushes {
			for kind := range byte(kinds) {
				if err := d.Set([]byte{kind, 'k'}, nil, pebble.NoSync); err != nil {
					t.Fatal(err)
				}
			}
			if err := d.Flush(); err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // on a busy machine, the compactions would otherwise fall behind and leave more tables
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	})

	// The first start replaces the manifest, so the second start shows what the data itself needs.
	old := leastAllocatedByOpen(t, disk)
	bytesAllocatedByOpen(t, disk) // the first start, this time on the disk itself
	young := leastAllocatedByOpen(t, disk)
	if want := young + memTableBytes; old > want {
		t.Errorf("the start after %d flushes allocates %d bytes and the next one %d, want at most %d",
			flushes, old, young, want)
	}
}

// leastAllocatedByOpen opens several copies of disk, and returns the lowest result of bytesAllocatedByOpen. The runtime
// counts the allocations of the whole process. A single result thus includes however much of Pebble's background work
// happens to run before Open returns, and the refilling of pools that the garbage collector has just emptied.
func leastAllocatedByOpen(t *testing.T, disk vfs.FS) int64 {
	const copies = 10

	least := int64(math.MaxInt64)
	for range copies {
		clone := vfs.NewMem()
		if _, err := vfs.Clone(disk, clone, "store", "store"); err != nil {
			t.Fatal(err)
		}
		least = min(least, bytesAllocatedByOpen(t, clone))
	}
	return least
}

func bytesAllocatedByOpen(t *testing.T, disk vfs.FS) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	d := openOn(t, disk)
	runtime.ReadMemStats(&after)

	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	return int64(after.TotalAlloc - before.TotalAlloc)
}
