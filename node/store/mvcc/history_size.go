package mvcc

import (
	"context"

	"raftsman.dev/node/store/engine"
)

// HistorySize measures compacted history that GC has not removed yet. All sizes are as stored, with large values
// compressed. The sizes of adjacent ranges of revisions can be added.
type HistorySize struct {
	// Replaced is the size of the versions that the history's events have replaced or deleted. Purging the history
	// reduces Snapshot.DataBytes by this much.
	Replaced int64
	// events is the size of the events without their separated values, and separated is the size of those values.
	events, separated int64
}

// Plus returns the size of both parts of the history together.
func (s HistorySize) Plus(other HistorySize) HistorySize {
	return HistorySize{
		Replaced:  s.Replaced + other.Replaced,
		events:    s.events + other.events,
		separated: s.separated + other.separated,
	}
}

// Bytes returns by how much the store has grown because the history is not purged, counting each value once:
//
//	a large value is written and replaced   counts
//	it is written, and still current        does not count, because a purge would not remove it
//	it was written earlier, and deleted     does not count, because it took that space before the history began
func (s HistorySize) Bytes() int64 { return s.events + min(s.separated, s.Replaced) }

// MeasureHistory returns the size of the history that GC removes when State.Purged advances from after to last. It
// reads only history blocks, and no separated values. It returns the error of ctx if that ends first.
func (v *View) MeasureHistory(ctx context.Context, after, last Revision) (size HistorySize, err error) {
	err = EachStoredEvent(v.snap, after+1, func(e Event) error {
		revision := e.KV.ModRevision
		if revision > last+1 {
			return engine.ErrStop
		}

		// GC sweeps one revision beyond State.Purged.
		if revision > after+1 && e.replaced.revision != 0 {
			size.Replaced += e.replaced.rowBytes(e.KV.Key)
		}
		if revision <= last {
			size.events += int64(eventOverhead + len(e.KV.Key) + len(e.KV.Value))
			size.separated += int64(e.KV.ref.stored)
		}
		return ctx.Err()
	})
	return size, engine.WithoutStop(err)
}
