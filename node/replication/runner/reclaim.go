package runner

import "raftsman.dev/node/replication/replica"

// Purging compacted history from the store does not free disk space right away. The space is freed by the storage
// engine's own compactions, which are triggered by writes. If few writes follow, as after a large deletion or on a full
// disk, the space stays in use. The reclaimer then frees it by rewriting the store.

// minWasteBytes is how far the store's size may exceed twice its used size before the store is rewritten.
const minWasteBytes = 128 << 20

// waste decides when the store has enough unused space to be worth rewriting.
type waste struct {
	// remaining is the number of unused bytes that the last rewrite could not free, because readers such as a backup
	// keep old rows alive.
	remaining int64
}

// tooMuch reports whether a rewrite would free more bytes than it writes. size is the store's size on disk, and used is
// the size of its live data, which a rewrite copies. Twice w.remaining is added to the threshold, so that a rewrite
// that has freed little is not repeated at once.
func (w *waste) tooMuch(size, used int64) bool {
	unused := max(size-used, 0)
	w.remaining = min(w.remaining, unused)
	return unused > used+minWasteBytes+2*w.remaining
}

// runReclaimer is the reclaimer's loop. It frees the disk space of purged history while the disk is low on space or
// most of the store is unused. It also reports the store's size to the replica.
func (r *Runner) runReclaimer() {
	store := r.disk.Store
	var waste waste

	// purgedAtRewrite is the number of purge steps at the last rewrite. It starts at -1, because an earlier process may
	// have purged history.
	purgedAtRewrite := int64(-1)
	// wasLow is set if space was low at the last rewrite. That rewrite did not wait for the purge to finish, so one
	// more must follow for the history that was purged meanwhile.
	wasLow := false

	for {
		select {
		case <-r.running.Done():
			return
		case <-r.wakeReclaimer:
		}

		size := store.Size()
		r.inbox.call(func(x *replica.Replica) { x.ReportStoreSize(size) })

		// A rewrite frees nothing unless history was purged since the last rewrite. PurgeSteps counts the purge steps
		// so far, and Purged reports that no compacted history is left to purge.
		purged := store.PurgeSteps()
		neverCompacted := store.Compacted() < 0
		if purged == purgedAtRewrite || neverCompacted {
			wasLow = wasLow && !store.Purged() // a finished purge needs no further rewrite
			continue
		}

		// Rewrite if space is low, or was low at the last rewrite, while the purge was still going on. With enough
		// space, wait until the purge is complete, and rewrite only if most of the store is unused.
		low := r.disk.Space.State().Low
		wasteful := store.Purged() && waste.tooMuch(size, store.UsedBytes())
		if !low && !wasLow && !wasteful {
			continue
		}

		if r.env.KeepsHistory() {
			continue // watchers hold the old rows, so a rewrite would free nothing, and would not be repeated
		}

		r.reclaiming.Store(true)
		err := store.Reclaim(r.running)
		r.reclaiming.Store(false)

		// On a disk that is out of space, the applier does not purge during a rewrite. Let it continue.
		signal(r.wakeApplier)

		if err != nil {
			r.cfg.Logger.V(1).Info("not all space of purged history was freed: retrying", "error", err.Error())
			continue
		}
		purgedAtRewrite, wasLow = purged, low
		waste.remaining = max(store.Size()-store.UsedBytes(), 0)
		r.disk.Space.MeasureSoon()
	}
}
