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

// This file opens and damages the key-value store of a host, which is one simulated machine. The simulator damages a
// store in two ways: it "corrupts" data so that reading it fails, or it "alters" a row silently so that the member's
// state diverges. A member that detects either records the damage. Its next start then "quarantines" the store, which
// means moving it aside and starting with an empty one.
//
// h.w is the simulated world. w.fail marks the whole run as failed but returns normally, and w.count only collects
// statistics.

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

// openStore opens the store on its backend, the simulated storage that keeps the store's data across restarts.
func (h *host) openStore(string, *storage.Space) (*kv.Store, error) {
	if err := h.openBackend(); err != nil {
		return nil, err
	}

	// Damage that is found during Open is returned as its error, so OnCorruption ignores it. h.runID changes with every
	// start and crash, which lets the callbacks recognize and ignore the store of an earlier process.
	runID, opening := h.runID, true
	opts := h.backend().options(h.w.plan.Pebble)

	opts.OnCorruption = func(err error) {
		if !opening && h.runID == runID {
			h.storeFailed(err)
		}
	}

	opts.Versions = h.supported()
	opts.NeedsBlocks = func() bool { return h.runID == runID && h.watchers != nil && h.watchers.hub.HasWatchers() }
	opts.OnChange = func(c kv.Changes) {
		if h.runID == runID && h.leases != nil {
			h.stopOnError(h.applyLeaseChanges(c))
		}
		if h.runID == runID && h.watchers != nil {
			h.watchers.hub.Publish(c)
		}
	}

	// Inject the current disk fault, if any, into the backend.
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
	// Afterwards the damage must be on record, unless a disk fault or a simulated power loss has prevented the write.
	recordErr := storage.RecordDamage(h.dir, err)
	reason, _ := h.dir.StoreDamage()
	if reason == "" && !h.diskFault.explains(recordErr) && !errors.Is(recordErr, errPower) {
		h.w.fail("member %d does not record the damage of its store: %w", h.id, recordErr)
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

// coveredByStore returns the log position up to which a stopped host's intact store has applied entries. It opens a
// copy of the backend as a power loss would leave it, so the host's own data does not change.
func (h *host) coveredByStore() (raft.LogStart, error) {
	store, err := kv.Open("store", h.backend().crash(h.w).options(h.w.plan.Pebble))
	if err != nil {
		return raft.LogStart{}, err
	}
	start, err := storage.CoveredBy(store)
	return start, errors.Join(err, store.Close())
}

// corruptStore corrupts the host's store in one of two ways, chosen at random:
//
//   - It damages some rows. The member detects that only when it reads them.
//   - It damages the generation record, which specifies which of the store's databases is current. Every start reads
//     this record, so the process is stopped first, and the damage is certain to be detected (corruptionKnown).
//
// It does nothing if the run uses real Pebble, if the host already has a fault, or if the cluster could not survive the
// damage.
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

// isLogComplete reports whether the host's log would open without lost (damaged) entries even if the store were empty.
// A damaged entry normally does not matter once the store has applied it, but corrupting the store would make it matter
// again.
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
