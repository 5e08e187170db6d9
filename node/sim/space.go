package sim

import (
	"errors"
	"syscall"
)

// Limits of free disk space, in bytes. Below lowBytes space is low, below outBytes it is used up. A member has such
// limits on a volume with segments of this size.
const (
	lowBytes = 4 * segmentBytes
	outBytes = 2 * segmentBytes
)

// fillDisk leaves little free space on a host's disk, or none.
func (h *host) fillDisk() {
	h.disk.SetSize(1 << 40)
	free, size, err := h.disk.Free("data")
	h.failOnError("measure the disk", err)
	h.disk.SetSize(size - free + h.w.between(0, 8*segmentBytes))
}

// measureSpace measures the free disk space every second, reports it to the replica, and lets the log retry a write
// that found no space.
func (h *host) measureSpace() {
	space, err := h.storage.Space.Measure()
	if h.stoppedBy(err) {
		return
	}
	if space != h.space {
		h.w.countFault("disk " + space.String())
		h.w.trace(h.id, "disk %v", space)
	}

	h.space = space
	h.replica.ReportSpace(space)
	h.replica.ReportLogRoom(h.storage.LogRoom())
	h.replica.ReportStoreSize(h.store.Size())
	if h.storage.Space.NeedsRetry() {
		h.WriterReady()
	}

	h.later(second, h.measureSpace)
	h.pump()
}

// reserveLog prepares the log for the next write, as a member does after each write.
func (h *host) reserveLog() {
	if !h.stoppedBy(h.storage.Reserve()) {
		h.checkSpace()
	}
}

// checkSpace notes whether the log has found no space. It loses nothing then and retries. On a disk that is not full
// that is an error.
func (h *host) checkSpace() {
	full := h.storage.Space.NeedsRetry()
	switch {
	case full && !h.logFull && !h.diskFault.full:
		h.w.fail("member %d: the log finds no space on a disk that has some", h.id)
	case full && !h.logFull:
		h.w.countFault("log found no space and will retry: " + h.diskFault.kind)
	}
	h.logFull = full
}

// maxUnflushed is the number of applier runs after which the memory tables are full, while the store waits for space.
const maxUnflushed = 32

// storeWaits reports whether err says that a flush found no space on a disk that is full. The store waits and
// retries, as in node/store/engine/lsm/enospc.go.
func (h *host) storeWaits(err error) bool {
	if !errors.Is(err, syscall.ENOSPC) || !h.diskFault.flushFails {
		return false
	}
	if !h.waitsForSpace {
		h.w.countFault("store found no space for a flush and will retry")
		h.w.trace(h.id, "the store waits for space: %v", err)
	}
	h.waitsForSpace = true
	return true
}

// flushed records that a flush has succeeded.
func (h *host) flushed() {
	if h.waitsForSpace {
		h.w.countFault("store found space again")
	}
	h.waitsForSpace, h.unflushed = false, 0
}

// applierWaits reports whether the memory tables are full. Then nothing is applied until there is space.
func (h *host) applierWaits() bool {
	if !h.waitsForSpace {
		return false
	}

	h.unflushed++
	if h.unflushed <= maxUnflushed {
		return false
	}
	if !h.diskFault.flushFails {
		h.flushed()
		return false
	}

	h.w.countFault("applier waits for space")
	return true
}
