package runner

import "time"

// A member that has crashed applies all entries since the last flush of its store again. The store flushes by the size
// of its writes, but entries can take long and write little. The flusher therefore also flushes by time.

// flushEvery is the applier's working time between two checks. A start repeats at most twice as much work, and one
// iteration. It decides only when a state becomes durable, never what that state is.
const flushEvery = 1500 * time.Millisecond

// noteApplyTime records the duration of one iteration of the applier. Only the applier calls it.
func (r *Runner) noteApplyTime(took time.Duration) {
	r.uncheckedWork += took
	if r.uncheckedWork >= flushEvery {
		r.uncheckedWork = 0
		signal(r.wakeFlusher)
	}
}

// runFlusher flushes the store if it has not flushed by itself since the previous check.
func (r *Runner) runFlusher() {
	store := r.disk.Store
	checked := store.Applied().Index

	for {
		select {
		case <-r.running.Done():
			return
		case <-r.wakeFlusher:
		}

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
