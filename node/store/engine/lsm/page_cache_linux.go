package lsm

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// dropFromPageCache evicts f from the page cache, so that the next reads come from the disk and refill the cache.
// Otherwise an intact copy in memory would hide corruption on disk until the machine restarts.
func dropFromPageCache(f vfs.File) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // it is only advice
}
