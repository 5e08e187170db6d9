package replica

import (
	"errors"
	"fmt"
	"sync"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// Writer writes batches to the log with group commit: each iteration makes everything queued since the last iteration
// durable with one write and one fdatasync. The Replica's owner queues the batches, and a separate goroutine calls Run.
// The two share only the queue. Each batch may come with delayed messages, such as votes and acks, which must not be
// sent before the batch is durable.
type Writer struct {
	log *wal.Log
	mu  struct {
		sync.Mutex
		batches []raft.Batch
		delayed []raft.Message
	}
	// The slices from the last iteration. They are reused so that a steady load causes no allocations.
	batches []raft.Batch
	delayed []raft.Message
}

// WriteResult reports that every batch up to Seq is durable, and that the messages in MessagesAfterPersist may now be
// sent.
type WriteResult struct {
	Seq                  uint64
	MessagesAfterPersist []raft.Message
}

func (w *Writer) queue(b raft.Batch, delayed []raft.Message) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if !b.Empty() {
		w.mu.batches = append(w.mu.batches, b)
	}

	for i := range delayed {
		if n := len(w.mu.delayed); n > 0 && supersedes(&delayed[i], &w.mu.delayed[n-1]) {
			w.mu.delayed[n-1] = delayed[i]
			continue
		}
		w.mu.delayed = append(w.mu.delayed, delayed[i])
	}
}

// supersedes reports whether the ack m makes the preceding ack redundant. Both would be sent after the same sync, and
// an ack covers all entries up to its Match.
func supersedes(m, before *raft.Message) bool {
	if m.To != before.To || m.Term != before.Term || m.ToIncarnation != before.ToIncarnation {
		return false
	}
	a, ok := m.Body.(raft.AppendReply)
	b, was := before.Body.(raft.AppendReply)
	return ok && was && !a.Rejected && !b.Rejected && a.Match >= b.Match
}

// Run performs one iteration. It returns the zero WriteResult if there was nothing to do. The returned messages are
// valid until the next iteration.
//
// If the error is wal.ErrNoSpace, nothing was written, and the next iteration retries the same batches. After any other
// error, the log is unusable and the process must stop. The kernel may drop the data after a failed fsync, so a
// successful retry would prove nothing. No acknowledged data is lost.
func (w *Writer) Run() (WriteResult, error) {
	// Release the last iteration's payloads now, because after the swap below the owner appends to this array.
	clear(w.batches[:cap(w.batches)])
	w.mu.Lock()

	// Take batches and messages together. A message taken later might depend on a batch that is not part of this write.
	batches, delayed := w.mu.batches, w.mu.delayed
	w.mu.batches, w.mu.delayed = w.batches[:0], w.delayed[:0]
	w.mu.Unlock()
	w.batches, w.delayed = batches, delayed

	if len(batches) == 0 {
		// Earlier iterations have written all batches that these messages depend on.
		return WriteResult{MessagesAfterPersist: delayed}, nil
	}

	err := w.log.Append(batches)
	if errors.Is(err, wal.ErrNoSpace) && len(batches) > 1 {
		// The first batch alone may fit. Once it is applied, the log can be compacted, which makes room for the next.
		if err = w.log.Append(batches[:1]); err == nil {
			// All messages stay queued, because any of them may depend on a later batch.
			seq := batches[0].Seq
			w.putBack(1)
			return WriteResult{Seq: seq}, nil
		}
	}
	if errors.Is(err, wal.ErrNoSpace) {
		w.putBack(0)
	}
	if err != nil {
		return WriteResult{}, fmt.Errorf("append %d batches to the log: %w", len(batches), err)
	}

	return WriteResult{Seq: batches[len(batches)-1].Seq, MessagesAfterPersist: delayed}, nil
}

// putBack returns the current iteration's unwritten batches, and all its messages, to the front of the queue.
func (w *Writer) putBack(written int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.mu.batches = append(w.batches[written:], w.mu.batches...)
	w.mu.delayed = append(w.delayed, w.mu.delayed...)
	w.batches, w.delayed = nil, nil
}
