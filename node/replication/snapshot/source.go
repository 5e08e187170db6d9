package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"raftsman.dev/node/raft"
)

// The store can export its state starting at a key, but not at a chunk number. To resume an interrupted stream without
// reading the whole state again, the sender remembers the first key of each recent chunk. These are the resume points.
// A resumed stream exports from the last resume point at or before the first missing chunk, and skips the chunks in
// between.

// ErrMismatch is returned if the chunks that the receiver holds are not a prefix of this snapshot. Nothing has been
// sent in that case.
var ErrMismatch = errors.New("the receiver holds chunks of another state")

// Export calls f for each chunk of a pinned state, and passes the key of the chunk's first row as first. It starts with
// the chunk whose first row has the key from, or with the first chunk if from is nil. Every call must produce the same
// chunks.
type Export func(from []byte, f func(first, chunk []byte) error) error

// The limits for a snapshot's resume points.
const (
	maxResumePoints = 1024
	maxKeyBytes     = 4 << 20 // the total size of their keys
)

// resumePoint is the start of a chunk, from which the export can be restarted.
type resumePoint struct {
	before HeldChunks // all chunks before this chunk
	key    []byte
}

// Source is the sender's side of a snapshot. It is kept after an interrupted stream, so that another stream can resume
// it. It is not safe for concurrent use.
type Source struct {
	meta         Meta
	export       Export
	resumePoints []resumePoint // for the first chunk and the newest chunks, in order
	keyBytes     int           // the total size of the keys in resumePoints
}

// NewSource returns a Source for the state that export produces.
func NewSource(m Meta, export Export) *Source {
	return &Source{meta: m, export: export, resumePoints: []resumePoint{{before: HeldChunks{ID: m.ID}}}}
}

// Meta returns the snapshot's metadata.
func (s *Source) Meta() Meta { return s.meta }

// CanResume reports whether this snapshot can be resumed for a receiver that holds chunks of the snapshot held. That
// requires the same ID, and that the log, whose first index is first, still has the entries that follow the snapshot.
func (s *Source) CanResume(held ID, first raft.Index) bool {
	return held == s.meta.ID && s.meta.LogStart.Position.Index+1 >= first
}

// Send writes the chunks that the receiver does not hold. held describes the chunks that it does hold, by their number
// and their combined checksum. For example, if the receiver holds 7 chunks and the nearest resume point follows chunk
// 5, Send exports from there, only adds chunks 6 and 7 to its own checksum, and sends from chunk 8 on if the two
// checksums match.
//
// Send calls sent with each chunk's size before writing the chunk. sent may block to limit the rate, and an error from
// it aborts the stream. The error matches ErrMismatch, or comes from w, from sent or from the export.
func (s *Source) Send(w io.Writer, held HeldChunks, sent func(bytes int) error) error {
	if held.ID != s.meta.ID {
		held = HeldChunks{ID: s.meta.ID}
	}

	from := s.resumePointBefore(held.Chunks)
	skipped := from.before
	var out *Writer

	// begin writes the header once, after verifying that the receiver holds exactly the skipped chunks.
	begin := func() (err error) {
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

		s.addResumePoint(resumePoint{before: out.sent, key: first})
		if err := sent(len(chunk)); err != nil {
			return err
		}
		return out.Chunk(chunk)
	})
	if err != nil {
		return err
	}

	if err := begin(); err != nil { // the receiver may already hold every chunk
		return err
	}
	return out.Close()
}

// addResumePoint records a resume point, and drops the oldest ones, except the very first, if there are too many. The
// newest are the most useful, because the receiver lacks only the chunks that were in transit when the connection was
// lost.
func (s *Source) addResumePoint(m resumePoint) {
	if m.before.Chunks <= s.resumePoints[len(s.resumePoints)-1].before.Chunks {
		return // an earlier stream has already sent this chunk
	}
	m.key = bytes.Clone(m.key)
	s.resumePoints = append(s.resumePoints, m)
	s.keyBytes += len(m.key)

	for len(s.resumePoints) > maxResumePoints || s.keyBytes > maxKeyBytes {
		s.keyBytes -= len(s.resumePoints[1].key)
		s.resumePoints = slices.Delete(s.resumePoints, 1, 2)
	}
}

// resumePointBefore returns the last resume point at or before chunk n.
func (s *Source) resumePointBefore(n uint64) resumePoint {
	i := len(s.resumePoints) - 1
	for i > 0 && s.resumePoints[i].before.Chunks > n {
		i--
	}
	return s.resumePoints[i]
}
