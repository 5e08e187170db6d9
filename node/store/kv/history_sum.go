package kv

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
)

// HistorySums returns the history sum at each of the given revisions. The history sum is the sum of the hashes of all
// events up to a revision, by which backups recognize their history. The store keeps only the current sum, so an
// earlier sum is computed by subtracting the later events.
//
// Revisions in the future are omitted, and so are revisions whose later events are no longer all stored. HistorySums
// reads all events after the lowest remaining revision, and stops when ctx is done.
func (v *View) HistorySums(ctx context.Context, revisions []Revision) (map[Revision]uint64, error) {
	oldest, err := v.RetainedAfter()
	if err != nil {
		return nil, err
	}
	unknown := func(r Revision) bool { return r < oldest || r > v.State.Revision }
	wanted := slices.DeleteFunc(slices.Sorted(slices.Values(revisions)), unknown)
	if len(wanted) == 0 {
		return nil, nil
	}

	// later[i] is the sum of the events after wanted[i], up to wanted[i+1] or, for the last element, up to now.
	later := make([]uint64, len(wanted))
	i := 0
	err = mvcc.EachStoredEvent(v.Rows(), wanted[0]+1, func(e Event) error {
		for i+1 < len(wanted) && wanted[i+1] < e.KV.ModRevision {
			i++
		}
		later[i] += mvcc.EventSum(&e.KV)
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}

	sums := make(map[Revision]uint64, len(wanted))
	sum := v.State.HistorySum
	for i, revision := range slices.Backward(wanted) {
		sum -= later[i]
		sums[revision] = sum
	}
	return sums, ctx.Err()
}

// Origin records how the store's cluster was created: empty, or by a restore or a recovery.
type Origin struct {
	// Revision is the first revision of the cluster. The store has no complete history before it.
	Revision Revision
	// Inherited is the revision of the restored data. A restore raises the revision, so the cluster starts at the
	// higher Revision. Inherited is 0 for a cluster that started empty.
	Inherited Revision
	// Ancestors holds the IDs of the clusters that this cluster descends from through restores and recoveries, nearest
	// first.
	Ancestors []uint64
}

// Origin returns how the view's cluster was created.
func (v *View) Origin() (Origin, error) { return readOrigin(v.Rows()) }

func readOrigin(r engine.Reader) (Origin, error) {
	origin := Origin{Revision: 1}
	end := append(rowOrigin(), 0)
	err := engine.EachRow(r.NewIter, "the origin", rowOrigin(), end, func(_, value []byte) (err error) {
		origin, err = decodeOrigin(value)
		return err
	})
	return origin, err
}

func (o *Origin) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(o.Revision))
	b = binary.AppendUvarint(b, uint64(o.Inherited))
	for _, id := range o.Ancestors {
		b = binary.AppendUvarint(b, id)
	}
	return b
}

func decodeOrigin(b []byte) (Origin, error) {
	d := codec.NewDecoder(b)
	o := Origin{Revision: Revision(d.Uvarint()), Inherited: Revision(d.Uvarint())}
	for d.Len() > 0 && !d.Failed() {
		o.Ancestors = append(o.Ancestors, d.Uvarint())
	}

	if d.Failed() || o.Revision < 1 {
		return Origin{}, fmt.Errorf("origin row of %d bytes: %w", len(b), ErrCorrupt)
	}
	return o, nil
}
