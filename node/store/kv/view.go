package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
)

// View is a consistent snapshot of the store, for reading. It must be closed.
//
// Every read may fail with ErrCorrupt or an I/O error, or with ErrClosed if the store was closed before the view was
// created. If a callback returns an error, the method stops and returns that error.
type View struct {
	mvcc.View
	*published

	s *Store
}

// published is the state after a commit. gen is the reference-counted database that holds it; installing a Raft
// snapshot replaces the database with a new generation. gen and snapshot are nil once the store is closed.
type published struct {
	gen      *generation
	snapshot *mvcc.Snapshot
	meta     meta
}

// publish makes m and snapshot the state that readers see. It takes ownership of snapshot.
func (s *Store) publish(m meta, snapshot *mvcc.Snapshot) {
	s.meta = m
	if old := s.published.Swap(&published{gen: s.gen, snapshot: snapshot, meta: m}); old != nil {
		_ = old.snapshot.Close() // reads report their own errors
	}
}

// pin returns the published state with a reference to its database, which the caller must drop with gen.release. The
// only error is ErrClosed.
func (s *Store) pin() (*published, error) {
	for {
		now := s.published.Load()
		if now.gen == nil {
			return now, ErrClosed
		}
		// A count of 0 means that the database has just been replaced or closed, so load the newer state.
		if n := now.gen.refs.Load(); n > 0 && now.gen.refs.CompareAndSwap(n, n+1) {
			return now, nil
		}
	}
}

// View returns a view of the newest state. It takes no lock and does no I/O.
func (s *Store) View() *View {
	for {
		p, err := s.pin()
		if err != nil {
			return &View{View: mvcc.Unreadable(p.meta.State, err), published: p, s: s}
		}
		if p.snapshot.Acquire() {
			s.metrics.openViews.Add(1)
			return &View{View: p.snapshot.View(), published: p, s: s}
		}

		// A newer state has been published in the meantime, so try again. The release can fail only for a database that
		// was replaced or closed.
		_ = p.gen.release()
	}
}

// Within returns a copy of the view whose reads are limited by ctx and b; see mvcc.View.Within. Close either v or the
// copy, not both.
func (v *View) Within(ctx context.Context, b Budget) *View {
	return &View{View: v.View.Within(ctx, b), published: v.published, s: v.s}
}

// Close releases the state.
func (v *View) Close() error {
	if v.gen == nil {
		return nil
	}

	v.s.metrics.openViews.Add(-1)
	return errors.Join(v.snapshot.Close(), v.gen.release())
}

// Applied returns the view's position in the log.
func (v *View) Applied() Applied { return v.meta.Applied }

// RetainedAfter returns the revision after which the view has all events, whether they are compacted or not. Earlier
// events are missing because garbage collection has purged them, or because they precede the restore or recovery that
// created the cluster (its origin).
func (v *View) RetainedAfter() (Revision, error) {
	origin, err := v.Origin()
	return max(v.State.Purged, origin.Revision), err
}

// Uncompact lowers this view's compacted revision to the revision to, as far as garbage collection has left the history
// intact. Compacted returns the result. It must not be called concurrently with another use of the view.
func (v *View) Uncompact(to Revision) {
	if to >= v.State.Compacted {
		return
	}
	if retained, err := v.RetainedAfter(); err == nil { // otherwise the history stays compacted
		v.State.Compacted = min(v.State.Compacted, max(to, retained+1))
	}
}

// RetainedEvents calls f, in order, for the events after the given revision, until f returns false. It includes events
// that are compacted but not purged yet. It returns ErrCompacted if after is before RetainedAfter.
func (v *View) RetainedEvents(after Revision, f func(Event) bool) error {
	oldest, err := v.RetainedAfter()
	if err != nil {
		return err
	}
	if after < oldest {
		return fmt.Errorf("events after revision %d, purged up to %d: %w", after, oldest, ErrCompacted)
	}
	return v.StoredEvents(after+1, f)
}

// Leases calls f for every lease, ordered by ID as an unsigned number, until f returns false.
func (v *View) Leases(f func(Lease) bool) error {
	var stopped error
	err := eachLease(v.Rows(), func(l Lease) bool {
		stopped = v.AddWork(1)
		return stopped == nil && f(v.meta.withRenewability(l))
	})
	return cmp.Or(err, stopped)
}

// Export passes the whole state to f, in order and in chunks. A chunk is a sequence of rows, each encoded as a
// length-prefixed key and value. f must not retain the chunk.
func (v *View) Export(f func(chunk []byte) error) error {
	return v.ExportFrom(nil, func(_, chunk []byte) error { return f(chunk) })
}

// ExportFrom is like Export, but resumes at the chunk whose first row has the key from, or at the beginning if from is
// nil. f also receives the key of each chunk's first row, and must not retain either argument. The end of a chunk
// depends only on its start and on the state, so a resumed export of the same view produces the same chunks.
func (v *View) ExportFrom(from []byte, f func(first, chunk []byte) error) error {
	var first, chunk []byte
	err := v.rows(from, func(key, value []byte) error {
		if len(chunk) == 0 {
			first = append(first[:0], key...)
		}
		chunk = codec.AppendBytes(chunk, key)
		chunk = codec.AppendBytes(chunk, value)
		if len(chunk) < v.s.opts.ExportChunkBytes {
			return nil
		}
		err := f(first, chunk)
		chunk = chunk[:0]
		return err
	})
	if err != nil || len(chunk) == 0 {
		return err
	}

	return f(first, chunk)
}

// rows calls f for all rows from the key from on.
func (v *View) rows(from []byte, f func(key, value []byte) error) error {
	return engine.EachRow(v.Rows().NewIter, "the whole state", from, nil, f)
}
