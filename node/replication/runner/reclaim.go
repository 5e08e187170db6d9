package runner

import "raftsman.dev/node/replication/replica"

// The store's own compactions follow its writes. They leave the space of purged history in use if few writes follow,
// as after a large deletion or on a full disk. The reclaimer frees it.

// minWasteBytes is how many bytes the store may take in addition to twice its used size.
const minWasteBytes = 128 << 20

// waste decides when the unused space of the store is worth rewriting it.
type waste struct {
	// remaining is how many unused bytes the last rewrite has left. Readers such as a backup keep old rows alive.
	remaining int64
}

// tooMuch reports whether a rewrite would free more than it writes.
func (w *waste) tooMuch(size, used int64) bool {
	unused := max(size-used, 0)
	w.remaining = min(w.remaining, unused)
	return unused > used+minWasteBytes+2*w.remaining
}

// runReclaimer frees the disk space of purged history while the disk is low on space, or most of the store is unused.
// It also tells the replica the size of the store.
func (r *Runner) runReclaimer() {
	store := r.disk.Store
	var waste waste
	reclaimed := int64(-1) // an earlier process may have purged history
	wasLow := false        // at the last rewrite. One more follows, for what GC has purged meanwhile

	for {
		select {
		case <-r.running.Done():
			return
		case <-r.wakeReclaimer:
		}

		size := store.Size()
		r.inbox.call(func(x *replica.Replica) { x.ReportStoreSize(size) })

		purged := store.PurgeSteps()
		if purged == reclaimed || store.Compacted() < 0 {
			wasLow = wasLow && !store.Purged()
			continue
		}

		low := r.disk.Space.State().Low
		wasteful := store.Purged() && waste.tooMuch(size, store.UsedBytes())
		if !low && !wasLow && !wasteful {
			continue
		}

		if r.env.KeepsHistory() {
			continue // a rewrite would free nothing now, and would not be repeated
		}

		r.reclaiming.Store(true)
		err := store.Reclaim(r.running)
		r.reclaiming.Store(false)
		signal(r.wakeApplier)

		if err != nil {
			r.cfg.Logger.V(1).Info("not all space of purged history was freed: retrying", "error", err.Error())
			continue
		}
		reclaimed, wasLow = purged, low
		waste.remaining = max(store.Size()-store.UsedBytes(), 0)
		r.disk.Space.MeasureSoon()
	}
}
