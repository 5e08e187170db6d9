package runner

import (
	"time"

	"raftsman.dev/node/wait"
)

// After a crash, a member replays all entries since its store's last flush. The store flushes based on the amount of
// data written, but some entries take long to apply and write little. To bound the replay time, the flusher also
// flushes based on the time that the applier has spent working.

// flushEvery is the applier's working time between two checks by the flusher. A restart replays at most twice that much
// work, plus one iteration. The timing affects only when a state becomes durable, never the state itself.
const flushEvery = 1500 * time.Millisecond

// noteApplyTime records the duration of one applier iteration. Only the applier calls it.
func (r *Runner) noteApplyTime(took time.Duration) {
	r.uncheckedWork += took
	if r.uncheckedWork >= flushEvery {
		r.uncheckedWork = 0
		wait.Wake(r.wakeFlusher)
	}
}

// runFlusher is the flusher's loop. At each check it flushes the store, unless the store has flushed on its own since
// the previous check.
func (r *Runner) runFlusher() {
	store := r.disk.Store
	checked := store.Applied().Index

	for {
		select {
		case <-r.running.Done():
			return
		case <-r.wakeFlusher:
		}

		// If the durable index has not passed the index that was applied at the previous check, that work is still
		// unflushed.
		durable, err := store.DurableIndex()
		if err == nil && durable <= checked {
			err = store.Flush()
		}
		if err != nil {
			r.cfg.Logger.Error(err, "cannot flush the store: the next start may take longer")
		}
		checked = store.Applied().Index
	}
}
