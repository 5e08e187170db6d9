package sim

import (
	"errors"
	"syscall"
)

// Free space thresholds, in bytes. A disk is low on space below lowBytes, and out of space below outBytes. A real
// member would use the same thresholds with log segments of this size.
const (
	lowBytes = 4 * segmentBytes
	outBytes = 2 * segmentBytes
)

// fillDisk shrinks the host's disk so that little or no free space remains.
func (h *host) fillDisk() {
	// The disk has no size limit by default. Give it a huge one, in order to measure how much is in use.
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
		h.w.count("disk " + space.String())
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

// reserveLog prepares the log's disk space for the next write, as a real member does after each write.
func (h *host) reserveLog() {
	if !h.stoppedBy(h.storage.Reserve()) {
		h.checkSpace()
	}
}

// checkSpace records whether the log has run out of space, in which case it keeps its data and retries. The run fails
// if this happens on a disk that is not full.
func (h *host) checkSpace() {
	full := h.storage.Space.NeedsRetry()
	switch {
	case full && !h.logFull && !h.diskFault.full:
		h.w.fail("member %d: the log finds no space on a disk that has some", h.id)
	case full && !h.logFull:
		h.w.count("log found no space and will retry: " + h.diskFault.kind)
	}
	h.logFull = full
}

// maxUnflushed is the number of applier runs after which the simulated memtables are full, while the store cannot
// flush.
const maxUnflushed = 32

// storeWaits reports whether err comes from a flush that failed because the disk is full. The store then waits and
// retries, as in node/store/engine/lsm/enospc.go.
func (h *host) storeWaits(err error) bool {
	if !errors.Is(err, syscall.ENOSPC) || !h.diskFault.flushFails {
		return false
	}
	if !h.waitsForSpace {
		h.w.count("store found no space for a flush and will retry")
		h.w.trace(h.id, "the store waits for space: %v", err)
	}
	h.waitsForSpace = true
	return true
}

// flushed records that a flush has succeeded.
func (h *host) flushed() {
	if h.waitsForSpace {
		h.w.count("store found space again")
	}
	h.waitsForSpace, h.unflushed = false, 0
}

// applierWaits is called before each applier run, and reports whether the run must be skipped. While the store cannot
// flush, maxUnflushed runs still fit into the memtables. After that, nothing is applied until the disk fault is over.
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

	h.w.count("applier waits for space")
	return true
}
