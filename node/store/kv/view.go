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

// View is a consistent, pinned state of the store. It must be closed.
//
// Every read of a view may fail with ErrClosed if the store was closed before the view was made, with ErrCorrupt, or
// with an error of the disk. A method whose callback returns an error stops and returns that error.
type View struct {
	mvcc.View
	*published

	s *Store
}

// published is the state after a commit. gen and snapshot are nil once the store is closed.
type published struct {
	gen      *generation
	snapshot *mvcc.Snapshot
	meta     meta
}

// publish makes a state the one that readers see, and takes over its snapshot.
func (s *Store) publish(m meta, snapshot *mvcc.Snapshot) {
	s.meta = m
	if old := s.published.Swap(&published{gen: s.gen, snapshot: snapshot, meta: m}); old != nil {
		_ = old.snapshot.Close() // reads report their own errors
	}
}

// pin returns the published state, whose generation the caller must release. The only error is ErrClosed.
func (s *Store) pin() (*published, error) {
	for {
		now := s.published.Load()
		if now.gen == nil {
			return now, ErrClosed
		}
		if n := now.gen.refs.Load(); n > 0 && now.gen.refs.CompareAndSwap(n, n+1) {
			return now, nil
		}
	}
}

// View pins the newest state. It takes no lock and reads nothing.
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

		// A later state is published. The release can only fail for a generation that was replaced or closed.
		_ = p.gen.release()
	}
}

// Within returns the same state for one goroutine of a request; see mvcc.View.Within. Close either v or the result, not
// both.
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

// RetainedAfter returns the revision after which the view has all events, whether they are compacted or not.
func (v *View) RetainedAfter() (Revision, error) {
	origin, err := v.Origin()
	return max(v.State.Purged, origin.Revision), err
}

// Uncompact makes this view read as if the last compaction had been at an earlier revision, as far as GC has left the
// history. Compacted returns the result. It must not be called during another use of the view.
func (v *View) Uncompact(to Revision) {
	if to >= v.State.Compacted {
		return
	}
	if retained, err := v.RetainedAfter(); err == nil { // otherwise the history stays compacted
		v.State.Compacted = min(v.State.Compacted, max(to, retained+1))
	}
}

// RetainedEvents is StoredEvents for the events after a revision, including compacted ones that are not purged yet.
// It returns ErrCompacted if the revision is before RetainedAfter.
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
		return stopped == nil && f(v.meta.markLease(l))
	})
	return cmp.Or(err, stopped)
}

// Export passes the whole state to f in chunks, in order. A chunk is a sequence of rows, each as length-prefixed key
// and value. f must not keep it.
func (v *View) Export(f func(chunk []byte) error) error {
	return v.ExportFrom(nil, func(_, chunk []byte) error { return f(chunk) })
}

// ExportFrom is Export starting with the chunk whose first row has the key from; nil is the first chunk. f also
// receives the key of each chunk's first row, and must keep neither argument. The end of a chunk depends only on its
// beginning and on the state, so an export of the same view that starts later produces the same chunks.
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
