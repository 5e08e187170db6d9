package raft

// logWriter tracks the progress of the log writer, which runs outside the core and writes batches to this member's disk
// in order. It records which entries and hard state were submitted, and which of them are known to be durable.
type logWriter struct {
	submitted     Index // entries up to here were given to the writer
	durable       Index // entries up to here are durable in this member's own log
	submittedHard HardState
	durableHard   HardState
	seq           uint64         // number of the last batch
	pending       []pendingBatch // not acknowledged yet, in order
	lastTicks     int            // duration of the last acknowledged write
	restart       *LogStart      // if set, the next batch restarts the log here, after a received snapshot
}

// pendingBatch records the contents of a batch until Core.Persisted acknowledges the batch.
type pendingBatch struct {
	seq     uint64
	last    Index
	hard    *HardState
	repairs []Entry // lost entries whose content the batch restores
	at      uint64  // tick at which the batch was submitted
}

// submit assigns the next sequence number to b and records it as pending. last is the log's last index after the batch.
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

// acknowledge records that all batches up to seq are durable. It returns the repaired entries that these batches
// contained, grouped by batch.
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

// truncate records that the entries at index from and above were removed. Batches that are still being written no
// longer make those indexes durable.
//
// For example, batch 1 is writing entry 5 of term 2 when a new leader replaces it with entry 5 of term 3, which goes
// into batch 2. If the completion of batch 1 still made index 5 durable, this member could apply the new entry while
// its disk holds the old entry.
func (w *logWriter) truncate(from Index) {
	w.submitted = min(w.submitted, from-1)
	w.durable = min(w.durable, from-1)
	for i := range w.pending {
		w.pending[i].last = min(w.pending[i].last, from-1)
	}
}

// restartAt makes the next batch restart the log after a received snapshot. The snapshot itself is already durable, and
// earlier batches no longer advance the durable index.
func (w *logWriter) restartAt(start LogStart) {
	w.submitted = start.Position.Index
	w.durable = start.Position.Index
	w.restart = &start
	for i := range w.pending {
		w.pending[i].last = 0
	}
}

// waitTicks returns the age in ticks of the oldest unacknowledged batch, or 0 if there is none.
func (w *logWriter) waitTicks(now uint64) int {
	if len(w.pending) == 0 {
		return 0
	}
	return int(now - w.pending[0].at)
}
