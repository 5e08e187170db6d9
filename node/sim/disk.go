package sim

import (
	"errors"
	"syscall"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/store/engine/memory"
)

// This file injects faults into the disk of a host (one simulated machine). Faults have two targets, each with its own
// kind of rule: h.faulty fails the file operations of the log and the data directory, and h.backend() fails the
// operations of the store's engine. Set replaces all rules, so Set without arguments clears them.

// diskFault describes the current fault on a host's disk, if any. It survives process restarts.
type diskFault struct {
	// kind is the name of the fault, or "" if the disk is healthy.
	kind string
	// rule is the error that is injected into file operations.
	rule vfstest.Rule
	// store is the error that is injected into the store's engine.
	store memory.Rule
	// once is set if the fault affects a single operation, and forever if it is permanent. Otherwise it lasts for a few
	// seconds.
	once, forever bool
	// full is set if there is no space for a new log segment, or no space at all.
	full bool
	// flushFails is set if flushing the store fails for lack of space.
	flushFails bool
	// damaged is set if data on the disk was corrupted in such a way that the member must fail to start.
	damaged bool
	// rolledBack is set if the volume was replaced with an older copy.
	rolledBack bool
	// dataLost is set if the data is gone or cannot be trusted. The process stays down, and the member must be
	// replaced.
	dataLost bool
}

// explains reports whether err is an expected consequence of the fault.
func (f *diskFault) explains(err error) bool {
	if f.rolledBack {
		return errors.Is(err, transport.ErrRolledBack) || errors.Is(err, errRollbackUnknown)
	}

	noSpace := f.full && errors.Is(err, syscall.ENOSPC)
	ofFiles := f.rule.Err != nil && errors.Is(err, f.rule.Err)
	ofStore := f.store.Err != nil && errors.Is(err, f.store.Err)
	return f.damaged || noSpace || ofFiles || ofStore
}

// losesData reports whether the host's data is lost, or will be at the next start.
func (h *host) losesData() bool {
	return h.diskFault.dataLost || h.diskFault.damaged || h.diskFault.forever || h.diskFault.rolledBack
}

// injectDiskFault injects a random fault into the host's disk, unless it already has one.
func (h *host) injectDiskFault() {
	w := h.w
	if h.diskFault.kind != "" {
		return
	}

	fault := pick(w, append(w.fileFaults(), w.storeFaults()...))
	fault.rule.Path = "data"
	// Let a few operations succeed first, so that the fault can hit any step of a write.
	if fault.rule.Ops&(vfstest.OpWrite|vfstest.OpSync) != 0 {
		fault.rule.After = w.rng.IntN(6)
	}
	if fault.forever && !w.canDestroy(h) {
		return
	}

	h.diskFault = fault
	w.trace(h.id, "disk fault: %s", fault.kind)
	h.faulty.Set(fault.rule)
	// "disk full" injects no error, but really shrinks the simulated disk.
	if fault.full && fault.rule.Err == nil {
		h.fillDisk()
	}

	if fault.full { // write bursts fill the last segment while several batches are queued
		for range 4 {
			w.injectAfter(w.between(0, second), w.writeBurst)
		}
	}

	h.backend().Set(fault.store)
	if !fault.forever {
		w.after(w.between(second, 15*second), func() { h.endDiskFault(fault.kind) })
	}
}

// fileFaults returns the possible faults for file operations. A fault that is listed twice is twice as likely.
func (w *World) fileFaults() []diskFault {
	return []diskFault{
		{
			kind: "EIO once on a write",
			once: true,
			rule: vfstest.Rule{Ops: vfstest.OpWrite, Times: 1, Err: syscall.EIO, Torn: w.rng.IntN(2) == 0},
		},
		{
			kind: "EIO once on an fsync",
			once: true,
			rule: vfstest.Rule{Ops: vfstest.OpSync | vfstest.OpSyncDir, Times: 1, Err: syscall.EIO},
		},
		{kind: "EIO once on a read", once: true, rule: vfstest.Rule{Ops: vfstest.OpRead, Times: 1, Err: syscall.EIO}},
		{kind: "disk full", full: true},
		{kind: "disk full", full: true},
		{
			kind: "no room for a segment",
			full: true,
			rule: vfstest.Rule{Ops: vfstest.OpCreate | vfstest.OpTruncate, Err: syscall.ENOSPC},
		},
		{kind: "EIO for ever on writes", forever: true, rule: vfstest.Rule{Ops: vfstest.OpWrite, Err: syscall.EIO}},
		{
			kind:    "EIO for ever on fsyncs",
			forever: true,
			rule:    vfstest.Rule{Ops: vfstest.OpSync | vfstest.OpSyncDir, Err: syscall.EIO},
		},
		{kind: "EIO for ever on reads", forever: true, rule: vfstest.Rule{Ops: vfstest.OpRead, Err: syscall.EIO}},
	}
}

// endDiskFault ends a temporary fault, unless another kind of fault has replaced it or the data is lost.
func (h *host) endDiskFault(kind string) {
	if h.diskFault.kind == kind && !h.losesData() {
		h.diskFault = diskFault{}
		h.faulty.Set()
		h.backend().Set()
		// The size 0 removes the disk's size limit.
		h.disk.SetSize(0)
	}
}

// tearWrite schedules a power loss in the middle of one of the next writes.
func (h *host) tearWrite() {
	rule := vfstest.Rule{
		Ops:   vfstest.OpChange,
		Path:  "data",
		After: h.w.rng.IntN(6),
		Err:   errPower,
		Torn:  true,
	}
	if h.w.rng.IntN(3) == 0 { // lose power during a directory sync
		rule.Ops, rule.After = vfstest.OpSyncDir, 0
	}
	h.faulty.Set(h.diskFault.rule, rule)
}

// storeFaults returns the possible faults for the store's engine.
func (w *World) storeFaults() []diskFault {
	once := func(kind string, ops memory.Op) diskFault {
		r := memory.Rule{
			Ops:         ops,
			Times:       1,
			After:       w.rng.IntN(3),
			Err:         syscall.EIO,
			TakesEffect: w.rng.IntN(4) == 0,
		}
		return diskFault{kind: "store: EIO once on " + kind, once: true, store: r}
	}
	noFlush := diskFault{
		kind:       "store: no space for a flush",
		flushFails: true,
		store:      memory.Rule{Ops: memory.OpFlush, Err: syscall.ENOSPC},
	}
	return []diskFault{
		once("a commit", memory.OpCommit), once("a flush", memory.OpFlush), once("a switch", memory.OpSwitch),
		once("opening", memory.OpOpen), once("a read", memory.OpRead),
		noFlush, noFlush,
		{kind: "store: EIO for ever", forever: true, store: memory.Rule{Ops: memory.OpChange, Err: syscall.EIO}},
	}
}

// tearStore schedules a power loss during one of the store's next operations: writing a received snapshot, switching to
// it, committing or flushing.
func (h *host) tearStore() {
	ops := pick(h.w, []memory.Op{
		memory.OpSwitch,
		memory.OpFlush | memory.OpSwitch | memory.OpRemove | memory.OpOpen,
		memory.OpChange,
	})
	r := memory.Rule{Ops: ops, After: h.w.rng.IntN(3), Err: errPower, TakesEffect: h.w.rng.IntN(2) == 0}
	h.backend().Set(r, h.diskFault.store)
}

// startFailed handles a failed process start. The run fails unless a simulated fault explains the error.
func (h *host) startFailed(err error) {
	w := h.w
	if h.dir != nil {
		h.closeDir()
	}
	// A host that still runs the previous release cannot start after an upgrade was finalized, so upgrade it.
	if h.isTooOld(err) {
		h.upgraded = true // for the next start
		h.backends = h.crashBackends(w)
		return
	}
	if !h.diskFault.explains(err) {
		w.fail("member %d incarnation %d: %w", h.id, h.incarnation, err)
		return
	}

	w.count("start refused: " + h.diskFault.kind)
	w.trace(h.id, "start refused: %v", err)
	h.disk = h.disk.Crash(w.rng) // drops what the failed start did not sync
	h.backends = h.crashBackends(w)
	h.afterDiskFault()
}

// afterDiskFault updates the fault after it has stopped the process or prevented it from starting. A one-time fault is
// over, and a permanent fault means that the member has lost its data.
func (h *host) afterDiskFault() {
	switch {
	case h.diskFault.once:
		h.diskFault = diskFault{}
	case h.diskFault.forever || h.diskFault.damaged:
		h.markDataLost()
	}
}

// markDataLost records that the host's data is lost, so that the simulated operator replaces the member.
func (h *host) markDataLost() {
	if !h.diskFault.dataLost {
		h.diskFault.dataLost = true
		h.w.count("copy destroyed")
		h.w.trace(h.id, "data lost: %s", h.diskFault.kind)
	}
}
