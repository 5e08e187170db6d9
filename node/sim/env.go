package sim

import (
	"errors"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/kv"
)

// This file implements replica.Env for a simulated host. In production, package runner runs the log writer, the applier
// and the transport on their own goroutines. Here each of them is a scheduled event with a random delay, in
// microseconds of virtual time.
//
// h.later schedules such an event, and h.stepLater also lets the replica process its result. h.w is the simulated
// world. h.w.count only collects statistics, and h.w.fail fails the run but still returns. The probabilities in
// h.w.plan are in parts per million.

// maybeCrash is a crash point. It reports whether the process has crashed in the middle of its work, in which case the
// caller must drop its side effect. With FaultPlan.CrashAnywhere, any call may trigger such a crash.
//
// A crash point only sets h.stopped, and h.pump ends the process later. If h.killed is set too, only the process dies,
// and its unsynced writes survive. Otherwise the host loses power.
func (h *host) maybeCrash() bool {
	if !h.stopped && !h.w.noFaults && h.w.chance(h.w.plan.CrashAnywhere) {
		h.stopped = true
		h.killed = h.w.rng.IntN(2) == 0
		h.w.count("process ended between two effects")
	}
	return h.stopped
}

// Send passes messages to the simulated network.
func (h *host) Send(msgs []raft.Message) {
	for len(msgs) > 0 && !h.maybeCrash() { // the process may crash after sending only some of them
		n := 1 + h.w.rng.IntN(len(msgs))
		h.w.checker.checkSent(h, msgs[:n])
		h.w.net.send(h, msgs[:n])
		h.injectReadIndexFault(msgs[:n])
		msgs = msgs[n:]
	}
}

// WriterReady schedules the log writer after a simulated disk delay.
func (h *host) WriterReady() {
	if h.writing || h.maybeCrash() {
		return
	}
	h.writing = true
	delay := h.diskTime()
	// A fault before the write exposes any promise that was made before it was durable.
	h.maybeInject(h.w.plan.CrashInWrite, delay, "power lost before a write", h.crash)
	h.maybeInject(h.w.plan.PauseInWrite, delay, "paused in an fsync", h.pause)
	h.later(delay, h.write)
}

// write runs the log writer once.
func (h *host) write() {
	h.writing = false
	w, err := h.replica.Writer().Run()
	noSpace := h.storage.Space.NoteLogFull(err)
	h.storage.Space.SetUnwritten(noSpace)
	h.checkSpace()
	if noSpace {
		return // the writer keeps the batch, and measureSpace retries it
	}
	if h.stoppedBy(err) {
		return
	}

	// Seq is 0 if the writer had nothing to write.
	if w.Seq != 0 {
		h.w.checker.checkWrite(h)
	}

	h.Send(w.MessagesAfterPersist)
	h.deliverResult(func() { h.replica.HandleWritten(w) })
	h.reserveLog()
	h.sealSoon()
}

// deliverResult passes a result from the log writer or the applier to the replica. Results arrive in order but with a
// delay, so the writer and the applier may have run again in the meantime.
func (h *host) deliverResult(report func()) {
	h.results = append(h.results, report)
	h.stepLater(h.w.between(0, 200), func() {
		report := h.results[0]
		h.results = h.results[1:]
		if !h.maybeCrash() {
			report()
		}
	})
}

// sealAfter is the time after which an idle log is sealed, as in package runner. Sealing records that the last write is
// durable, so that damage to that write can be detected.
const sealAfter = 20 * millisecond

// sealSoon seals the log after sealAfter, unless another write happens first.
func (h *host) sealSoon() {
	if !h.up() {
		return
	}
	h.writes++
	n := h.writes
	h.later(sealAfter, func() {
		if h.writes == n && !h.writing {
			h.stoppedBy(h.log.Seal())
		}
	})
}

// diskTime returns the duration of one write. Writes are usually fast, but occasionally take as long as an election.
func (h *host) diskTime() int64 {
	d := h.w.between(30, 300) + h.diskDelay
	if !h.w.healed && h.w.chance(h.w.plan.DiskStutter) {
		h.w.count("disk stutters")
		d += h.w.between(millisecond, second)
	}
	return d
}

// ApplierReady schedules the applier, which then keeps running until it has no more work.
func (h *host) ApplierReady() {
	if h.applying || h.maybeCrash() {
		return
	}

	// Switching to a snapshot takes longer than applying entries. The replica holds back its log writes during the
	// switch.
	delay := h.w.between(10, 2000)
	if h.incoming != nil && h.incoming.installing {
		delay += h.w.between(0, 100*millisecond)
	}

	h.applying = true
	h.later(delay, h.apply)
}

// apply runs the applier once, checks the store, and schedules the next run.
func (h *host) apply() {
	if h.applierWaits() {
		h.later(second, h.apply)
		return
	}

	result, err := h.replica.Applier().Run()
	if h.stoppedBy(err) {
		return
	}
	// An Index of 0 means that there was nothing to apply.
	if result.Index == 0 {
		h.applying = false
		return
	}

	if result.Installed {
		// The store has switched to a snapshot, which ends any damage to it. The log restarts at the snapshot in a
		// later write, so tell the log checker to expect that.
		h.w.count("snapshot installed")
		h.maybeInject(5*h.w.plan.TargetedFault, 200,
			"power lost between the switch of the store and of the log", h.crash)
		h.storeCorrupt = false
		h.endAlteration()
		log := &h.checked.log
		log.restarting = true
		log.restartAt = result.Index
		log.covered = result.Index
	}

	if !h.diskFault.flushFails {
		h.backend().flushSometimes(h.w)
	}

	h.w.checker.checkStore(h, result.Installed)
	h.deliverResult(func() {
		h.replica.HandleApplied(result)
		h.rebuilding = h.replica.BasicStatus().Rebuilding
		h.deleteReplacedStore()
	})

	h.later(h.w.between(10, 500), h.apply)
}

// Fetch reads entries from the log after a simulated disk delay.
func (h *host) Fetch(f raft.Fetch) {
	if h.maybeCrash() {
		return
	}
	h.stepLater(h.w.between(50, 1000)+h.diskDelay, func() {
		span, err := h.log.Read(f.From, f.MaxBytes)
		if err != nil {
			if h.diskFault.explains(err) {
				h.w.count("log read failed: " + h.diskFault.kind)
			}
			span = raft.Span{}
		}
		h.w.count("entries read back from the log")
		h.replica.Fetched(f, span)
	})
}

// CompactLog flushes the store and truncates the start of the log.
func (h *host) CompactLog(start raft.LogStart) {
	if h.maybeCrash() {
		return
	}
	h.later(h.w.between(millisecond, 10*millisecond)+h.diskDelay, func() { h.compactLog(start) })
}

// compactLog compacts the log up to start and reports the result to the replica. It tries again a second later in two
// cases:
//   - The store has no space to flush.
//   - The simulator has silently altered a voter's store. That store cannot be the source of a snapshot, so the old
//     entries must stay available.
func (h *host) compactLog(start raft.LogStart) {
	err := h.storage.PrepareCompaction(start, h.w.plan.KeepEntries)
	mustKeep := err == nil && h.w.mustKeepLogs()
	if h.storeWaits(err) || mustKeep {
		h.later(second, func() { h.compactLog(start) })
		return
	}
	if err == nil {
		h.flushed()
		err = h.storage.CompactLog(start)
		h.checkSpace()
	}

	// ErrNotDurable is no failure of the member. The log stays as it is, and the replica is told so.
	if !errors.Is(err, replica.ErrNotDurable) {
		if h.stoppedBy(err) {
			return
		}
		h.w.count("log cut")
		h.checked.log.compact(start.Position.Index)
	}

	h.failOnError("compact the log", h.replica.LogCompacted(start, err))
	h.pump()
}

// MembershipChanged updates the host's clock. The simulated network needs no list of peers.
func (h *host) MembershipChanged(m raft.Membership) {
	h.clusterTime.SetMembership(m)
	h.clockVoters, _ = m.Voters()
}

// Removed does nothing. A removed host keeps running, to verify that it does not disturb the other members.
func (h *host) Removed() {}

// Events traces the events, checks them, and uses them to trigger targeted faults.
func (h *host) Events(events []raft.Event) {
	if len(events) == 0 {
		h.w.fail("member %d reports an empty list of events", h.id)
	}
	for _, e := range events {
		h.w.trace(h.id, "%v", e)
		h.w.checker.rules.Emitted(h.id, e)
		// A conflict with committed entries is a bug, unless the leader was deposed: it may then lack entries that were
		// committed in a later term (departure 27 in raft/divergence.md).
		c, conflicts := e.(raft.CommittedConflict)
		if conflicts && h.w.checker.rules.Committed().Term <= h.replica.BasicStatus().Term {
			h.w.fail("member %d holds committed entries that its leader does not have: %v", h.id, c)
		}
		if _, ok := e.(replica.MessageRejected); ok {
			h.w.fail("member %d %v", h.id, e)
		}
		h.handleDivergence(e)
		h.injectTargetedFault(e)
	}
}

// stoppedBy handles an error from production code, and reports whether the caller must stop. If a simulated fault
// explains the error, the process crashes. Any other error fails the run.
func (h *host) stoppedBy(err error) bool {
	switch {
	case err == nil:
		return false
	case errors.Is(err, errPower):
		h.w.count("power lost in a write")
	// The next two errors are expected as well, and have been counted already: the host's release is too old, or the
	// store has reported injected damage.
	case h.isTooOld(err):
	case h.damageDetected && errors.Is(err, kv.ErrCorrupt):
	case h.diskFault.explains(err):
		h.w.count("stopped by its disk: " + h.diskFault.kind)
		h.w.trace(h.id, "stopped: %v", err)
		h.killed = h.diskFault.full
	default:
		h.w.fail("member %d: %w", h.id, err)
		return true
	}

	// The error may have interrupted a write, so the checker cannot know whether that write has reached the disk.
	h.checked.log.uncertain = true
	h.crash()
	h.afterDiskFault()
	return true
}
