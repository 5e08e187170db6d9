package main

import (
	"context"
	"time"
)

const (
	// caughtUpLag is the time from a write's response to its event below which a watch counts as caught up.
	caughtUpLag = 100 * time.Millisecond
	// catchUpGoal is the bar for the time from the start of a late watch until it has caught up.
	catchUpGoal = 5 * time.Second
)

// catchUpPart returns a part in which a watch with prev_kv begins behind writers that run at full speed, as the watch
// of a kube-apiserver does after a reconnect. memory is the GOMEMLIMIT of Raftsman's members, or 0 for none.
func catchUpPart(name, row string, sizes dataSizes, memory int64) part {
	load := watchedLoad{
		name:     row,
		keys:     sizes.watchedKeys,
		size:     objectBytes,
		writers:  128,
		duration: 11 * sizes.watchLateBy,
		watches:  1,
		lateBy:   sizes.watchLateBy,
	}

	return part{
		name:     name,
		rows:     []workload{{name: row, observe: load.observe, setUp: preload(load.keys, int(load.keys), load.size)}},
		goMemory: memory,
	}
}

// openLate opens a watch after lateBy, unless it is open already.
func (r *watchedRun) openLate(ctx context.Context, w *typeWatch) error {
	if w.stream != nil {
		return nil
	}

	pause(ctx, r.lateBy)
	err := w.open(ctx)
	w.start = 0 // if the member ends the watch, it begins again at the current revision
	return err
}

// recordCatchUp records how long the late watch has taken to catch up, and how far it was behind afterwards. A watch
// that never catches up counts with the whole time for which it ran.
func (r *watchedRun) recordCatchUp(t *trial) {
	caughtUp := r.ended
	for _, w := range r.updates.succeeded {
		if arrived, ok := r.receivers[1].arrival(w.revision); ok && arrived-w.done <= caughtUpLag {
			caughtUp = min(caughtUp, arrived)
		}
	}

	var longestLag time.Duration
	updates, _ := r.deliveries(r.ended)
	lagMs := make([]int64, r.ended/time.Second+1)
	for i, w := range r.updates.succeeded {
		second := w.done / time.Second
		lagMs[second] = max(lagMs[second], updates.afterResponse[i].Milliseconds())

		if w.done >= caughtUp || caughtUp == r.ended {
			longestLag = max(longestLag, updates.afterResponse[i])
		}
	}

	t.progress("    the longest lag of the writes of each second, in ms: %v", lagMs)
	took := caughtUp - r.lateBy
	t.recordFigure(figure{r.name, "time to catch up", "s", 1, ownAtMost(catchUpGoal.Seconds())}, took.Seconds())
	t.recordFigure(figure{r.name, "longest lag afterwards", "s", 1, bar{}}, longestLag.Seconds())
}
