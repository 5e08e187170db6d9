package runner

import (
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/wait"
)

// Deleted data leaves the disk in three steps:
//
//  1. A compaction (as in etcd) makes the history before a revision unreadable.
//  2. The applier purges that history: it deletes the rows, in many small steps.
//  3. The storage engine drops the deleted rows when it next rewrites their files.
//
// Step 3 is normally triggered by writes. If few writes follow, as after a large deletion or on a full disk, the space
// stays in use. The reclaimer in this file then forces step 3 by rewriting the whole store.

// minWasteBytes is how far the store's size may exceed twice its used size before the store is rewritten.
const minWasteBytes = 128 << 20

// waste decides when the store has enough unused space to be worth rewriting.
type waste struct {
	// remaining is the number of unused bytes that the last rewrite could not free, because readers such as a backup
	// keep old rows alive.
	remaining int64
}

// tooMuch reports whether a rewrite would free clearly more bytes than it writes. size is the store's size on disk, and
// used is the size of its live data, which a rewrite copies. For example, with 1 GiB of live data:
//
//	left by the last rewrite    rewrite if the unused space exceeds
//	0                           1 GiB + 128 MiB
//	2 GiB                       1 GiB + 128 MiB + 2 × 2 GiB
//
// The last term keeps a rewrite that has freed little from being repeated at once. tooMuch also lowers w.remaining if
// some of that space has been freed since.
func (w *waste) tooMuch(size, used int64) bool {
	unused := max(size-used, 0)
	w.remaining = min(w.remaining, unused)
	return unused > used+minWasteBytes+2*w.remaining
}

// runReclaimer is the reclaimer's loop, which is woken after each measurement of the free disk space. It reports the
// store's size to the replica. If history was purged since the last rewrite, it rewrites the store in three cases:
//
//   - The disk is low on space. The rewrite cannot wait for the purge to finish.
//   - The disk was low on space at the last rewrite. This rewrite frees the history that was purged since.
//   - The purge is finished, and most of the store is unused.
func (r *Runner) runReclaimer() {
	store := r.disk.Store
	var waste waste

	// purgedAtRewrite is the number of purge steps at the last rewrite. It starts at -1, because an earlier process may
	// have purged history.
	purgedAtRewrite := int64(-1)
	// wasLow is set if space was low at the last rewrite.
	wasLow := false

	for {
		select {
		case <-r.running.Done():
			return
		case <-r.wakeReclaimer:
		}

		size := store.Size()
		r.disk.Space.SetStoreBytes(size)
		r.inbox.call(func(x *replica.Replica) { x.ReportStoreSize(size) })

		purgeSteps := store.PurgeSteps()
		neverCompacted := store.Compacted() < 0
		if purgeSteps == purgedAtRewrite || neverCompacted {
			// A rewrite would free nothing. If the purge is finished too, the last rewrite has covered all of it.
			if wasLow && store.Purged() {
				wasLow = false
			}
			continue
		}

		low := r.disk.Space.State().Low
		purgeFinished := store.Purged()
		wasteful := purgeFinished && waste.tooMuch(size, store.UsedBytes())
		if !low && !wasLow && !wasteful {
			continue
		}

		// Wait while slow watchers hold the purged rows. A rewrite now would free nothing, but would advance
		// purgedAtRewrite, so no rewrite would follow when the watchers let go.
		if r.env.KeepsHistory() {
			continue
		}

		r.reclaiming.Store(true)
		err := store.Reclaim(r.running)
		r.reclaiming.Store(false)

		// On a disk that is out of space, the applier does not purge during a rewrite. Let it continue.
		wait.Wake(r.wakeApplier)

		if err != nil {
			r.cfg.Logger.V(1).Info("not all space of purged history was freed: retrying", "error", err.Error())
			continue
		}
		purgedAtRewrite, wasLow = purgeSteps, low
		waste.remaining = max(store.Size()-store.UsedBytes(), 0)
		r.disk.Space.MeasureSoon()
	}
}
