package lsm

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// dropFromPageCache makes the next reads of a file go to the disk, and so back into the cache. An intact copy in memory
// would hide damage until the machine restarts.
func dropFromPageCache(f vfs.File) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // it is only advice
}
