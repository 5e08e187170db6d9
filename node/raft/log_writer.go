package raft

// logWriter is the core's view of the log writer, which writes batches to this member's disk in order: what it was
// given, and what it has acknowledged as durable.
type logWriter struct {
	submitted     Index // entries up to here were given to the writer
	durable       Index // entries up to here are durable in this member's own log
	submittedHard HardState
	durableHard   HardState
	seq           uint64         // number of the last batch
	pending       []pendingBatch // not acknowledged yet, in order
	lastTicks     int            // how long the last acknowledged write took
	restart       *LogStart      // log start of a received snapshot, where the next batch restarts the log
}

// pendingBatch records what a batch makes durable, until Persisted acknowledges it.
type pendingBatch struct {
	seq     uint64
	last    Index
	hard    *HardState
	repairs []Entry // lost entries whose content the batch restores
	at      uint64  // tick at which the batch was handed out
}

// submit numbers a batch that ends the log at last, and records it until it is acknowledged.
func (w *logWriter) submit(b *Batch, last Index, now uint64) {
	w.seq++
	b.Seq = w.seq
	w.submitted = last
	w.pending = append(w.pending, pendingBatch{
		seq:     b.Seq,
		last:    last,
		hard:    b.Hard,
		repairs: b.Repairs,
		at:      now,
	})
}

// acknowledge records that all batches up to seq are durable. It returns the lost entries that each of them has
// restored.
func (w *logWriter) acknowledge(seq, now uint64) (repaired [][]Entry) {
	w.lastTicks = w.waitTicks(now)

	n := 0
	for n < len(w.pending) && w.pending[n].seq <= seq {
		b := &w.pending[n]
		w.durable = max(w.durable, b.last)
		if b.hard != nil {
			w.durableHard = *b.hard
		}
		if len(b.repairs) > 0 {
			repaired = append(repaired, b.repairs)
		}
		n++
	}

	w.pending = append(w.pending[:0], w.pending[n:]...)
	return repaired
}

// truncate records that the log was dropped from index from on. Batches that are still being written no longer count
// for the dropped entries.
//
// For example, batch 1 is writing 5@2 when a new leader replaces that entry by 5@3, in batch 2. If the end of batch 1
// still made index 5 durable, this member could apply 5@3 while its disk holds 5@2.
func (w *logWriter) truncate(from Index) {
	w.submitted = min(w.submitted, from-1)
	w.durable = min(w.durable, from-1)
	for i := range w.pending {
		w.pending[i].last = min(w.pending[i].last, from-1)
	}
}

// restartAt makes the next batch restart the log after a received snapshot. The snapshot is durable already, and the
// batches before it no longer count.
func (w *logWriter) restartAt(start LogStart) {
	w.submitted = start.Position.Index
	w.durable = start.Position.Index
	w.restart = &start
	for i := range w.pending {
		w.pending[i].last = 0
	}
}

// waitTicks returns for how many ticks the oldest batch has been waiting for its Persisted.
func (w *logWriter) waitTicks(now uint64) int {
	if len(w.pending) == 0 {
		return 0
	}
	return int(now - w.pending[0].at)
}
