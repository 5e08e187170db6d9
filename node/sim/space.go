package sim

import (
	"errors"
	"syscall"
)

// This file simulates a lack of disk space. A host is one simulated machine, and h.w is the simulated world. Two
// separate faults are injected, and the member must survive both by waiting:
//
//	fault                   what fails                   what the member does
//	diskFault.full          creating a log segment       the log writer keeps its batch, and retries every second
//	diskFault.flushFails    flushing the store           the applier fills the memtables, and then waits
//
// The same failure without its fault is a bug, and fails the run. h.w.count only records, for the test's coverage
// report, that a situation has occurred. h.stoppedBy(err) returns true for any error, after it has either crashed the
// simulated process or failed the run.

// Free space thresholds, in bytes. A disk is low on space below lowBytes, and out of space below outBytes. A real
// member would use the same thresholds with log segments of this size.
const (
	lowBytes = 4 * segmentBytes
	outBytes = 2 * segmentBytes
)

// fillDisk shrinks the host's disk so that at most twice lowBytes remain free. The amount is random, so the disk may
// start out of space, low on space, or just above both thresholds.
func (h *host) fillDisk() {
	// The disk has no size limit by default. Give it a huge one, in order to measure how much is in use.
	h.disk.SetSize(1 << 40)
	free, size, err := h.disk.Free("data")
	h.failOnError("measure the disk", err)
	used := size - free
	h.disk.SetSize(used + h.w.between(0, 2*lowBytes))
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
		h.WriterReady() // schedules the log writer
	}

	h.later(second, h.measureSpace)
	h.pump() // lets the replica act on the reports
}

// reserveLog preallocates the next log segment, as a real member does after each write. A full disk is not an error
// here. It shows in Space.NeedsRetry instead.
func (h *host) reserveLog() {
	if !h.stoppedBy(h.storage.Reserve()) {
		h.checkSpace()
	}
}

// checkSpace is called after each log operation that needs disk space. It updates h.logFull, and fails the run if the
// log has just run out of space although no fault has filled the disk.
func (h *host) checkSpace() {
	wasFull := h.logFull
	h.logFull = h.storage.Space.NeedsRetry()
	if !h.logFull || wasFull {
		return // check only the first failure, because the log stays full after the fault has ended, until it retries
	}

	if !h.diskFault.full {
		h.w.fail("member %d: the log finds no space on a disk that has some", h.id)
		return
	}
	h.w.count("log found no space and will retry: " + h.diskFault.kind)
}

// maxUnflushed stands for the size of the memtables. It is the number of applier runs that fit into them after a flush
// has failed.
const maxUnflushed = 32

// storeWaits handles the result of a flush. If err comes from the injected lack of space, it puts the store into the
// waiting state (h.waitsForSpace) and returns true. The caller then flushes again later, as a real store does
// (node/store/engine/lsm/enospc.go). For any other result, it returns false and changes nothing.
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

// flushed ends the waiting state, because a flush has succeeded and has emptied the memtables.
func (h *host) flushed() {
	if h.waitsForSpace {
		h.w.count("store found space again")
	}
	h.waitsForSpace, h.unflushed = false, 0
}

// applierWaits reports whether the next applier run must be skipped, because the memtables are full. Call it exactly
// once before each run, because it also counts the run in h.unflushed.
func (h *host) applierWaits() bool {
	if !h.waitsForSpace {
		return false
	}

	h.unflushed++
	if h.unflushed <= maxUnflushed {
		return false // the memtables still have room
	}
	if !h.diskFault.flushFails {
		h.flushed() // the fault is over, so a real store's retry of the flush would have succeeded
		return false
	}

	h.w.count("applier waits for space")
	return true
}
