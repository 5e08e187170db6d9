package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"raftsman.dev/node/raft"
)

// ErrMismatch: the chunks that the receiver holds are not the first ones of this snapshot. Nothing was sent.
var ErrMismatch = errors.New("the receiver holds chunks of another state")

// Export calls f for the chunks of a pinned state, beginning with the chunk whose first row has the key from; nil is
// the first chunk. first is the key of the first row of a chunk. Every call must return the same chunks.
type Export func(from []byte, f func(first, chunk []byte) error) error

// The limits for the marks of a snapshot.
const (
	maxMarks     = 1024
	maxMarkBytes = 4 << 20 // of their keys
)

// mark is the beginning of a chunk from which the export can start.
type mark struct {
	before HeldChunks // all chunks before it
	key    []byte
}

// Source is a snapshot on the side of the sender. It is kept after an interrupted stream, so that another stream can
// resume it. It must not be used concurrently.
type Source struct {
	meta      Meta
	export    Export
	marks     []mark // the first chunk and the newest ones, in order
	markBytes int    // total size of the keys in marks
}

// NewSource returns a snapshot of the state that export returns.
func NewSource(m Meta, export Export) *Source {
	return &Source{meta: m, export: export, marks: []mark{{before: HeldChunks{ID: m.ID}}}}
}

// Meta returns the metadata of the snapshot.
func (s *Source) Meta() Meta { return s.meta }

// CanResume reports whether a transfer to a receiver that holds chunks of snapshot held can be resumed: it is this
// snapshot, and the log, whose first index is first, still follows its state.
func (s *Source) CanResume(held ID, first raft.Index) bool {
	return held == s.meta.ID && s.meta.LogStart.Position.Index+1 >= first
}

// Send writes the chunks that the receiver does not hold. It calls sent with the size of each chunk before writing it.
// sent may block to limit the rate; an error from it ends the stream. Errors: one that matches ErrMismatch, and the
// errors of w, of sent and of the export.
func (s *Source) Send(w io.Writer, held HeldChunks, sent func(bytes int) error) error {
	if held.ID != s.meta.ID {
		held = HeldChunks{ID: s.meta.ID}
	}

	from := s.markBefore(held.Chunks)
	skipped := from.before
	var out *Writer

	begin := func() (err error) { // writes the header once, if the skipped chunks are those that the receiver holds
		if out != nil {
			return nil
		}
		if skipped != held {
			return fmt.Errorf("snapshot %v, %d chunks: %w", s.meta.ID, held.Chunks, ErrMismatch)
		}
		out, err = NewWriter(w, s.meta, held)
		return err
	}

	err := s.export(from.key, func(first, chunk []byte) error {
		if skipped.Chunks < held.Chunks {
			skipped.add(skipped.chunkSum(chunk))
			return nil
		}
		if err := begin(); err != nil {
			return err
		}

		s.addMark(mark{before: out.sent, key: first})
		if err := sent(len(chunk)); err != nil {
			return err
		}
		return out.Chunk(chunk)
	})
	if err != nil {
		return err
	}

	if err := begin(); err != nil { // the receiver may hold every chunk
		return err
	}
	return out.Close()
}

// addMark stores a mark, and drops the oldest ones if there are too many. A resumed stream begins near the newest
// marks: the receiver lacks only what was on its way when the connection was lost.
func (s *Source) addMark(m mark) {
	if m.before.Chunks <= s.marks[len(s.marks)-1].before.Chunks {
		return // an earlier stream has sent this chunk
	}
	m.key = bytes.Clone(m.key)
	s.marks = append(s.marks, m)
	s.markBytes += len(m.key)

	for len(s.marks) > maxMarks || s.markBytes > maxMarkBytes {
		s.markBytes -= len(s.marks[1].key)
		s.marks = slices.Delete(s.marks, 1, 2)
	}
}

// markBefore returns the last mark at or before chunk n.
func (s *Source) markBefore(n uint64) mark {
	i := len(s.marks) - 1
	for i > 0 && s.marks[i].before.Chunks > n {
		i--
	}
	return s.marks[i]
}
