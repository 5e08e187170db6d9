package sim

import (
	"math"
	"slices"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// alteration records that the simulator has altered a row of a host's store. The member does not know of it. The
// record survives the process.
type alteration struct {
	active   bool // until another state has replaced the altered one
	recorded bool // the change was detected and the store marked as damaged: the next start rebuilds it
	occurred bool // the store was altered at some time
	// key is the key of the altered row, and value its newest value before the change.
	key, value string
}

// pending reports whether the store still has to be rebuilt, because it is altered or marked as damaged.
func (a *alteration) pending() bool { return a.active || a.recorded }

// alterStore changes a row of a voter's store without the member's knowledge. Only one store at a time is altered: with
// two of five, the altered stores could be the only sources of a snapshot. It also schedules commands that depend
// on the row, because the effects of other commands do not reveal the change.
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
	if !w.canDamageStore(h, false) || !v.logsOverlap() {
		return
	}

	key, ok := h.backend().alter(w)
	if !ok {
		return
	}

	h.alteration = alteration{active: true, occurred: true, recorded: h.alteration.recorded, key: string(key)}
	value, _, err := h.readKey(h.alteration.key) // readers keep their snapshot until the next commit
	if h.stoppedBy(err) {
		return
	}

	h.alteration.value = value
	w.countFault("state altered by the simulator")
	w.trace(h.id, "the simulator alters key %s in its store", key)
	for range 1 + w.rng.IntN(4) {
		w.after(w.between(0, 5*second), func() { w.probe(h) })
	}
}

// probe proposes a command whose result depends on the altered row: it writes a different value on the altered
// member.
func (w *World) probe(h *host) {
	if !h.alteration.active {
		return
	}
	is := command.Compare{
		Key:    []byte(h.alteration.key),
		Target: command.CompareValue,
		Value:  []byte(h.alteration.value),
	}
	// An error is ignored: probe runs several times.
	_, _ = w.propose(command.Command{
		Txn: command.Txn{
			Compares: []command.Compare{is},
			Success:  put("probe", "sound"),
			Failure:  put("probe", "altered"),
		},
	})
}

// exposeAlterations makes sure that an altered row is detected in the second phase. It proposes a command that
// depends on the row. Commands cannot depend on a version that was overwritten, so it also flushes
// the store and compacts the history, which removes such a version from the disk.
func (w *World) exposeAlterations() {
	for _, h := range w.members() {
		w.probe(h)
		if h.up() && h.alteration.active {
			h.later(0, h.purge)
			h.later(0, h.flush)
			// Repeated every second.
			_, _ = w.propose(command.Command{Compact: &command.Compaction{Revision: h.store.Revision()}})
		}
	}
}

// purge removes compacted history as an idle applier does. The few writes of the second phase remove only two events
// each, and would not reach a recent version in time.
func (h *host) purge() {
	_, err := h.replica.Applier().GC()
	h.stoppedBy(err)
}

func (h *host) flush() {
	err := h.store.Flush()
	if h.storeWaits(err) || h.stoppedBy(err) {
		return
	}
	h.flushed()
}

// handleDivergence models how a member reacts when state checksums differ (see package node). It stops serving clients
// and marks its store as damaged; under an operator it restarts at once. Only a member whose store was altered may be
// reported.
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

func (h *host) recordDivergence(e raft.Diverged) {
	w := h.w
	if !h.alteration.active {
		w.fail("member %d reports that its own state differs from the majority's, but its store is not altered: %v",
			h.id, e)
	}

	w.countFault("altered state detected")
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
	first, last := raft.Index(0), raft.Index(math.MaxInt64)
	for _, x := range v.all() {
		log := &x.checked.log
		if !x.joined || !x.isIntact() || log.nextLost(0) != 0 || log.restarting {
			return false
		}
		first, last = max(first, log.start), min(last, log.end())
	}
	return first <= last
}

// mustKeepLogs reports whether logs must not be truncated. While a voter's store is altered, the entries that a log
// drops would be available only in a snapshot of that store, and it sends none.
func (w *World) mustKeepLogs() bool {
	v, _ := w.voters()
	return slices.ContainsFunc(v.all(), func(x *host) bool { return x.alteration.pending() })
}

// endAlteration is called when another state has replaced the altered one.
func (h *host) endAlteration() { h.alteration.active = false }

// checkAlteredStore checks an altered store after it has applied entries. If GC has removed the altered row,
// and no command had a different effect than on other members, the store is no longer altered.
func (c *stateChecker) checkAlteredStore(h *host, applied kv.Applied) {
	first, known := c.stateHashes[applied.Index]
	if known && first.sum == applied.StateHash && !h.backend().Altered() {
		h.w.countFault("altered state overwritten before it was detected")
		h.endAlteration()
	}
}

// pauseLeadership prevents an altered store from being sent as a snapshot before it is detected, since a majority could
// have the altered state by then. It pauses the leader until another member leads.
func (h *host) pauseLeadership() {
	if !h.diverged {
		h.pauseFor(3 * second)
	}
}
