package sim

import (
	"math"
	"slices"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// This file simulates silent data corruption. The simulator changes one row in a member's store without the member's
// knowledge. The cluster must detect the change by comparing state checksums, and the member must then rebuild its
// store from a peer's snapshot.
//
// A host is one simulated machine, and survives restarts of its process. h.later(delay, f) runs f in that process.
// h.stoppedBy(err) reports whether err is not nil. If so, it crashes the process if a simulated fault explains the
// error, and fails the run otherwise.

// alteration records that the simulator has silently changed a row in a host's store. It survives process restarts.
type alteration struct {
	active   bool // the store still contains the change
	recorded bool // the change was detected and the store was marked as damaged, so the next start rebuilds it
	occurred bool // the store was altered at some point in this simulation
	// key is the altered row's key, and value is that key's latest value before the change.
	key, value string
}

// pending reports whether the store still has to be rebuilt, because it is altered or marked as damaged.
func (a *alteration) pending() bool { return a.active || a.recorded }

// alterStore silently changes a row in a voter's store. Only one store is altered at a time, because with two altered
// stores out of five, those two could be the only sources for a snapshot. It also schedules commands that read the row,
// because no other command would reveal the change.
func (h *host) alterStore() {
	w := h.w
	v, _ := w.voters()
	if slices.ContainsFunc(w.hosts, func(x *host) bool { return x.alteration.pending() }) {
		return
	}

	healthy := h.joined && h.diskFault.kind == "" && !h.isStoreDamaged() && !h.diverged
	if !healthy || !slices.Contains(v.all(), h) {
		return
	}
	// The change stays hidden for a while, and the altered store sends no snapshots, so no voter may need one.
	if !w.canDamageStore(h, false) || !v.logsOverlap() {
		return
	}

	key, ok := h.backend().alter(w)
	if !ok {
		return
	}

	h.alteration = alteration{active: true, occurred: true, recorded: h.alteration.recorded, key: string(key)}
	value, _, err := h.readKey(h.alteration.key) // reads still see the old value until the next commit
	if h.stoppedBy(err) {
		return
	}

	h.alteration.value = value
	w.count("state altered by the simulator")
	w.trace(h.id, "the simulator alters key %s in its store", key)
	for range 1 + w.rng.IntN(4) {
		w.after(w.between(0, 5*second), func() { w.probe(h) })
	}
}

// probe proposes a transaction that compares the altered row, and therefore writes a different value on the altered
// member than on the others.
func (w *World) probe(h *host) {
	if !h.alteration.active {
		return
	}
	isUnaltered := command.Compare{
		Key:    []byte(h.alteration.key),
		Target: command.CompareValue,
		Value:  []byte(h.alteration.value),
	}
	// Errors can be ignored, because probe runs several times.
	_, _ = w.propose(command.Command{
		Txn: command.Txn{
			Compares: []command.Compare{isUnaltered},
			Success:  put("probe", "sound"),
			Failure:  put("probe", "altered"),
		},
	})
}

// exposeAlterations runs every second after the faults have stopped, and ensures that an altered row is either detected
// or removed. It proposes a command that reads the row. No command can read a version that has been overwritten, so it
// also flushes the store and compacts the history, which removes such a version from the disk.
func (w *World) exposeAlterations() {
	for _, h := range w.members() {
		w.probe(h)
		if h.up() && h.alteration.active {
			h.later(0, h.purge)
			h.later(0, h.flush)
			// Errors can be ignored, because this runs every second.
			_, _ = w.propose(command.Command{Compact: &command.Compaction{Revision: h.store.Revision()}})
		}
	}
}

// purge garbage-collects compacted history, as an idle applier does. Garbage collection otherwise runs as part of each
// write and removes only two old events, so the few writes of the recovery phase would not reach the altered version in
// time.
func (h *host) purge() {
	_, err := h.replica.Applier().GC()
	h.stoppedBy(err)
}

// flush flushes the host's store. If the disk is full, it leaves the store waiting for space.
func (h *host) flush() {
	err := h.store.Flush()
	if h.storeWaits(err) || h.stoppedBy(err) {
		return
	}
	h.flushed()
}

// handleDivergence models a real member's reaction to differing state checksums (see package node). The member stops
// serving clients and marks its store as damaged, and under an operator it restarts immediately. The run fails if a
// member is reported whose store was never altered.
func (h *host) handleDivergence(e raft.Event) {
	w := h.w
	switch e := e.(type) {
	case raft.DivergenceSuspected:
		if !slices.ContainsFunc(w.hosts, func(x *host) bool { return x.alteration.occurred }) {
			w.fail("member %d reports that the states of the members differ at index %d, but no store was altered",
				h.id, e.Index)
		}
	case raft.Diverged:
		if !w.host(e.Affected).alteration.occurred {
			w.fail("member %d reports that the state of member %d differs, but that store was not altered: %v",
				h.id, e.Affected, e)
		}
		if e.Affected == h.id {
			h.recordDivergence(e)
		}
	}
}

// recordDivergence marks the host's store as damaged on disk, and then kills the process, either immediately or after a
// delay.
func (h *host) recordDivergence(e raft.Diverged) {
	w := h.w
	if !h.alteration.active {
		w.fail("member %d reports that its own state differs from the majority's, but its store is not altered: %v",
			h.id, e)
	}

	w.count("altered state detected")
	h.diverged, h.alteration.recorded = true, true

	h.later(0, func() {
		if _, err := storage.RecordDivergence(h.dir, e.Divergence); h.stoppedBy(err) {
			return
		}
		if w.noFaults || w.rng.IntN(2) == 0 {
			h.kill()
			return
		}
		h.later(w.between(second, 20*second), h.kill)
	})
}

// logsOverlap reports whether every voter's log is complete and the logs overlap, so that no voter needs a snapshot.
func (v voters) logsOverlap() bool {
	latestStart, earliestEnd := raft.Index(0), raft.Index(math.MaxInt64)
	for _, x := range v.all() {
		log := &x.checked.log
		if !x.joined || !x.isIntact() || log.nextLost(0) != 0 || log.restarting {
			return false
		}
		latestStart, earliestEnd = max(latestStart, log.start), min(earliestEnd, log.end())
	}
	return latestStart <= earliestEnd
}

// mustKeepLogs reports whether log compaction must be postponed. While a voter's store is altered, compacted entries
// might be available only as a snapshot of that store, which sends no snapshots.
func (w *World) mustKeepLogs() bool {
	v, _ := w.voters()
	return slices.ContainsFunc(v.all(), func(x *host) bool { return x.alteration.pending() })
}

// endAlteration records that the altered state was replaced.
func (h *host) endAlteration() { h.alteration.active = false }

// checkAlteredStore checks an altered store after it has applied entries. The store no longer counts as altered if
// garbage collection has removed the altered row before it affected any command.
func (c *stateChecker) checkAlteredStore(h *host, applied kv.Applied) {
	expected, known := c.stateHashes[applied.Index] // the checksum that was first seen at this index, on any member
	if known && expected.sum == applied.StateHash && !h.backend().Altered() {
		h.w.count("altered state overwritten before it was detected")
		h.endAlteration()
	}
}

// pauseLeadership pauses a leader with an undetected alteration long enough for another member to take over. Otherwise
// the leader could spread the altered state to a majority through snapshots.
func (h *host) pauseLeadership() {
	if !h.diverged {
		h.pauseFor(3 * second)
	}
}
