package sim

import (
	"context"
	"errors"
	"fmt"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/kv"
)

// openStorage opens the host's log and store with the production code, which replaces a damaged store with an empty
// one.
func (h *host) openStorage() (raft.Restored, error) {
	disk, restored, err := storage.Open(storage.Config{
		Dir:          h.dir,
		FS:           h.faulty,
		Path:         "data",
		Home:         datadir.Home{Address: h.name},
		Program:      "raftsman",
		Bounds:       storage.Bounds{Low: lowBytes, Out: outBytes},
		SegmentBytes: segmentBytes,
		KeepBytes:    keepBytes,
		OpenStore:    h.openStore,
		Quarantined:  h.quarantined,
	})
	if err != nil {
		return restored, err
	}
	if err := disk.CheckInvariants(restored); err != nil {
		h.w.fail("member %d: %w", h.id, err)
	}

	h.storage = disk
	h.log = disk.Log
	h.store = disk.Store
	h.checkStoreInvariants()
	return restored, nil
}

// openStore opens the store on its storage backend.
func (h *host) openStore(string, *storage.Space) (*kv.Store, error) {
	if err := h.openBackend(); err != nil {
		return nil, err
	}

	// Damage that is found during Open is returned as its error. Callbacks from the store of an earlier process are
	// ignored.
	runID, opening := h.runID, true
	opts := h.backend().options(h.w.plan.Pebble)

	opts.OnCorruption = func(err error) {
		if !opening && h.runID == runID {
			h.storeFailed(err)
		}
	}

	opts.Versions = h.supported()
	opts.OnChange = func(c kv.Changes) {
		if h.runID == runID && h.leases != nil {
			h.stopOnError(h.applyLeaseChanges(c))
		}
		if h.runID == runID && h.watchers != nil {
			h.watchers.hub.Publish(c)
		}
	}

	h.backend().Set(h.diskFault.store)
	store, err := kv.Open("store", opts)
	opening = false
	if err != nil {
		return nil, fmt.Errorf("open the store: %w", err)
	}
	return store, nil
}

// quarantined is called when the production code moves a store aside as damaged. It fails the run unless the simulator
// has really corrupted or altered that store.
func (h *host) quarantined(reason error) {
	switch {
	case h.alteration.recorded:
		h.w.count("altered store quarantined")
	case h.storeCorrupt:
		h.w.count("damaged store quarantined")
	default:
		h.w.fail("member %d takes an intact store for damaged: %w", h.id, reason)
	}

	h.w.trace(h.id, "quarantines its store: %v", reason)
	h.storeCorrupt = false
	h.alteration.recorded = false
	h.backendName = "" // forget the old backend even if no new store is created
	h.endAlteration()
}

// deleteReplacedStore deletes a quarantined store once the new store has been rebuilt.
func (h *host) deleteReplacedStore() {
	if !h.storage.Recovered(h.replica.Applied(), h.replica.BasicStatus().Rebuilding) {
		return
	}
	h.later(0, func() {
		if err := h.storage.DeleteQuarantined(); !h.stoppedBy(err) {
			h.w.count("quarantined store removed")
		}
	})
}

// storeFailed handles damage that a running member has detected in its store. It records the damage with the production
// code, and then kills the process.
func (h *host) storeFailed(err error) {
	if h.damageDetected || !h.up() {
		return
	}

	h.damageDetected = true
	if !h.storeCorrupt {
		h.w.fail("member %d reports damage in an intact store while running: %w", h.id, err)
	}

	h.w.count("store found damaged while running")
	h.w.trace(h.id, "the store is damaged: %v", err)
	recorded := storage.RecordDamage(h.dir, err)
	reason, _ := h.dir.StoreDamage()
	if reason == "" && !h.diskFault.explains(recorded) && !errors.Is(recorded, errPower) {
		h.w.fail("member %d does not record the damage of its store: %w", h.id, recorded)
	}

	h.killSoon()
}

// stopOnError ends the process after an error that occurs while the applier is running. The run fails unless a
// simulated fault explains the error.
func (h *host) stopOnError(err error) {
	if err == nil {
		return
	}

	if h.damageDetected || h.diskFault.explains(err) || errors.Is(err, errPower) {
		h.killSoon()
		return
	}
	h.w.fail("member %d: %w", h.id, err)
}

// killSoon kills the process as soon as the current event is over. Any side effects until then are dropped.
func (h *host) killSoon() {
	h.stopped, h.killed = true, true
	h.w.after(0, h.inThisRun(h.crash))
}

// coveredByStore returns the log position up to which a stopped host's intact store has applied entries.
func (h *host) coveredByStore() (raft.LogStart, error) {
	store, err := kv.Open("store", h.backend().crash(h.w).options(h.w.plan.Pebble))
	if err != nil {
		return raft.LogStart{}, err
	}
	start, err := storage.CoveredBy(store)
	return start, errors.Join(err, store.Close())
}

// corruptStore corrupts either rows in the host's store, or the record that identifies the store's current generation.
// Damaged rows are detected only when they are read. A damaged generation record is detected at the next start, so the
// process is stopped first, and the simulator knows from then on that this store must be rebuilt.
func (h *host) corruptStore() {
	w := h.w
	inRecord := w.rng.IntN(2) == 0
	healthy := h.joined && h.diskFault.kind == "" && !h.isStoreDamaged()
	if w.plan.Pebble || !healthy || !w.canDamageStore(h, inRecord) {
		return
	}

	if inRecord {
		h.killOrCrash()
	}
	if !h.isLogComplete() {
		return
	}

	kind := "store rows corrupted"
	if inRecord {
		kind = "store generation record corrupted"
		h.backend().CorruptName()
	} else if !h.backend().Corrupt(w.rng) {
		return
	}

	h.storeCorrupt = true
	h.corruptionKnown = inRecord
	w.count(kind)
	w.trace(h.id, "damaged: %s", kind)
}

// isLogComplete reports whether the host's log opens without lost entries even if the store is empty. Otherwise the
// store is hiding damage in the log, which corrupting the store would expose.
func (h *host) isLogComplete() bool {
	log, found, err := h.openLog(h.disk.Clone(), raft.LogStart{})
	if err != nil {
		return false
	}
	h.failOnError("close a log", log.Close())
	return len(lostEntries(found)) == 0
}

// scrub reads the whole store if it is corrupted, so that the damage is detected.
func (h *host) scrub() {
	if h.up() && h.storeCorrupt && !h.damageDetected {
		if _, _, err := h.store.Hash(context.Background()); err == nil {
			h.storeCorrupt = false // the corrupted rows were overwritten
			h.w.count("corrupted rows overwritten")
		}
	}
}

// lostEntries returns the positions of the entries whose content is lost.
func lostEntries(found raft.Restored) []raft.Position {
	var lost []raft.Position
	for _, e := range found.Entries {
		if e.Lost() {
			lost = append(lost, e.Position())
		}
	}
	return lost
}

// checkStoreInvariants checks the invariants of the store's rows, unless a fault could make the reads fail.
func (h *host) checkStoreInvariants() {
	if h.storeCorrupt || h.diskFault.kind != "" {
		return
	}

	view := h.store.View()
	h.failOnError("check the store", errors.Join(view.CheckInvariants(), view.Close()))
}
