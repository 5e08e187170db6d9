package sim

import (
	"errors"
	"syscall"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/store/engine/memory"
)

// diskFault is the current fault of a host's disk. It survives the process.
type diskFault struct {
	kind string
	// rule is the fault that operations on files meet.
	rule vfstest.Rule
	// store is the fault that operations of the store meet.
	store memory.Rule
	// once: the fault affects one operation. Otherwise it lasts for a while, or for ever with forever.
	once, forever bool
	// full: there is no space for a new segment, or none at all.
	full bool
	// flushFails: a flush of the store finds no space.
	flushFails bool
	// damaged: data on the disk was changed, and the start must fail.
	damaged bool
	// rolledBack: the volume was replaced by an older copy.
	rolledBack bool
	// dataLost: the data is gone or cannot be trusted. The process stays down, and the member must be replaced.
	dataLost bool
}

// explains reports whether the fault accounts for an error.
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

// injectDiskFault puts a random fault on the disk of a host.
func (h *host) injectDiskFault() {
	w := h.w
	if h.diskFault.kind != "" {
		return
	}

	fault := pick(w, append(w.fileFaults(), w.storeFaults()...))
	fault.rule.Path = "data"
	if fault.rule.Ops&(vfstest.OpWrite|vfstest.OpSync) != 0 {
		fault.rule.After = w.rng.IntN(6)
	}
	if fault.forever && !w.canDestroy(h) {
		return
	}

	h.diskFault = fault
	w.trace(h.id, "disk fault: %s", fault.kind)
	h.faulty.Set(fault.rule)
	if fault.full && fault.rule.Err == nil {
		h.fillDisk()
	}

	if fault.full { // so that the end of the last segment is reached with several batches in the queue
		for range 4 {
			w.injectAfter(w.between(0, second), w.writeBurst)
		}
	}

	h.backend().Set(fault.store)
	if !fault.forever {
		w.after(w.between(second, 15*second), func() { h.endDiskFault(fault.kind) })
	}
}

// fileFaults returns the disk faults that operations on files meet. One that is listed twice is twice as likely.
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

// endDiskFault ends a temporary fault.
func (h *host) endDiskFault(kind string) {
	if h.diskFault.kind == kind && !h.losesData() {
		h.diskFault = diskFault{}
		h.faulty.Set()
		h.backend().Set()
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
	if h.w.rng.IntN(3) == 0 { // in the sync of a directory
		rule.Ops, rule.After = vfstest.OpSyncDir, 0
	}
	h.faulty.Set(h.diskFault.rule, rule)
}

// storeFaults returns the disk faults of a store.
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

// tearStore schedules a power loss in one of the next operations of the store: on a received snapshot, the switch to
// it, a commit or a flush.
func (h *host) tearStore() {
	ops := pick(h.w, []memory.Op{
		memory.OpSwitch,
		memory.OpFlush | memory.OpSwitch | memory.OpRemove | memory.OpOpen,
		memory.OpChange,
	})
	r := memory.Rule{Ops: ops, After: h.w.rng.IntN(3), Err: errPower, TakesEffect: h.w.rng.IntN(2) == 0}
	h.backend().Set(r, h.diskFault.store)
}

// startFailed handles a failed start. The run fails if no simulated fault accounts for the error.
func (h *host) startFailed(err error) {
	w := h.w
	if h.dir != nil {
		h.closeDir()
	}
	if h.isTooOld(err) {
		h.upgraded = true // for the next start
		h.backends = h.crashBackends(w)
		return
	}
	if !h.diskFault.explains(err) {
		w.fail("member %d incarnation %d: %w", h.id, h.incarnation, err)
		return
	}

	w.countFault("start refused: " + h.diskFault.kind)
	w.trace(h.id, "start refused: %v", err)
	h.disk = h.disk.Crash(w.rng) // drops what the failed start did not sync
	h.backends = h.crashBackends(w)
	h.afterDiskFault()
}

// afterDiskFault is called when the fault has ended the process, or its start.
func (h *host) afterDiskFault() {
	switch {
	case h.diskFault.once:
		h.diskFault = diskFault{}
	case h.diskFault.forever || h.diskFault.damaged:
		h.markDataLost()
	}
}

// markDataLost marks the data of a host as lost.
func (h *host) markDataLost() {
	if !h.diskFault.dataLost {
		h.diskFault.dataLost = true
		h.w.countFault("copy destroyed")
		h.w.trace(h.id, "data lost: %s", h.diskFault.kind)
	}
}
