package replica

import (
	"errors"
	"fmt"
	"sync"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// Writer makes batches durable: everything that was queued since its last iteration with one write and one fdatasync.
// The owner of the Replica queues batches, and the writer's own goroutine calls Run. They share only the queue.
type Writer struct {
	log *wal.Log
	mu  struct {
		sync.Mutex
		batches []raft.Batch
		delayed []raft.Message
	}
	// Slices of the last iteration, reused so that a steady load allocates nothing.
	batches []raft.Batch
	delayed []raft.Message
}

// WriteResult reports what an iteration of the Writer has made durable: every batch up to Seq. The messages in
// MessagesAfterPersist may be sent now.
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

// supersedes reports whether an ack replaces the previous ack: both are sent after the same sync, and an ack covers
// everything up to its match.
func supersedes(m, before *raft.Message) bool {
	if m.To != before.To || m.Term != before.Term || m.ToIncarnation != before.ToIncarnation {
		return false
	}
	a, ok := m.Body.(raft.AppendReply)
	b, was := before.Body.(raft.AppendReply)
	return ok && was && !a.Rejected && !b.Rejected && a.Match >= b.Match
}

// Run does one iteration. It returns the zero WriteResult if there was nothing to do. After wal.ErrNoSpace nothing was
// written: the writer has kept everything, and the next iteration tries it again. After any other error the log is
// unusable and the process must stop: after a failed fsync the kernel may have dropped the data, so a retry that
// succeeds proves nothing. Nothing that was acknowledged is lost. The messages of an iteration are valid until the next
// iteration.
func (w *Writer) Run() (WriteResult, error) {
	// Release the payloads of the last iteration now. After the swap below, the owner appends to this array.
	clear(w.batches[:cap(w.batches)])
	w.mu.Lock()

	// Batches and messages are taken together. A message taken later might depend on a batch that this write lacks.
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

// putBack puts the unwritten batches of an iteration and all its messages back at the front of the queue.
func (w *Writer) putBack(written int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.mu.batches = append(w.batches[written:], w.mu.batches...)
	w.mu.delayed = append(w.delayed, w.mu.delayed...)
	w.batches, w.delayed = nil, nil
}
