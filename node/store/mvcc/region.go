package mvcc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/engine"
)

// A range returns the number of all its keys, even with a limit of 1. And the rows of deleted keys stay until a
// compaction, often thousands for each live key. So the key space is divided into regions, whose numbers of keys are
// stored with each commit. This is a queue with regions of four keys; consumed keys are in parentheses:
//
//	region   ["",e)            [e,i)             [i,m)         [m,q)     [q,end)
//	keys      (a) (b) (c) (d)   (e) (f) (g) (h)   (i) (j) k l   m n o p   q r
//	live      0                 0                 2             4         2
//
// A scan of [a,r) begins at i. A count of [a,r) takes 0+0+2+4 from the tree, and scans only [q,r).
//
// A region is split once it has splitFactor times its initial number of keys, live or deleted. So one live key costs
// at most that many deleted ones. When GC has removed the deletions, small neighbours are merged: here the first three.
//
// Invariants:
//   - The regions cover all keys without a gap or an overlap.
//   - A region's number of live keys is exact in every snapshot.
//   - A region without live keys has had none since its last deletion. So scans of the recent past skip it too.
//   - The rows s of a snapshot are exactly its tree.
const splitFactor = 4

// region is immutable.
type region struct {
	Span
	live int64
	// deleted is at least the number of deleted keys that still have rows, unless GC is about to remove them. It only
	// decides about splits, merges, caching and the way to count the past.
	deleted int64
	// lastDeletion is a revision after which none of its absent keys was deleted.
	lastDeletion Revision
	// slot is shared by all states of the region, until it is split or merged.
	slot *rangeSlot
}

func newRegion(keys Span) *region { return &region{Span: keys, slot: new(rangeSlot)} }

func (s *region) storedKeys() int64 { return s.live + s.deleted }

// decodeRegion decodes a row s. The end of the region is the beginning of the next one, and is not set.
func decodeRegion(key, value []byte) (*region, error) {
	d := codec.NewDecoder(value)
	s := newRegion(Span{Lo: bytes.Clone(key[1:])})
	s.live = int64(d.Uvarint())
	s.deleted = int64(d.Uvarint())
	s.lastDeletion = Revision(d.Uvarint())
	if !d.Done() || min(s.live, s.deleted) < 0 {
		return nil, fmt.Errorf("row %x of a region: %w", key, engine.ErrCorrupt)
	}
	return s, nil
}

// readRegions returns the stored regions in order.
func readRegions(r engine.Reader) (all []*region, err error) {
	err = engine.EachRowOfKind(r, "the regions", KindRegion, func(key, value []byte) error {
		s, err := decodeRegion(key, value)
		switch {
		case err != nil:
			return err
		case len(all) > 0:
			all[len(all)-1].Hi = s.Lo
		case len(s.Lo) > 0:
			return fmt.Errorf("the first region begins at key %q: %w", s.Lo, engine.ErrCorrupt)
		}
		all = append(all, s)
		return nil
	})
	return all, err
}

// loadIndex reads the regions. A new or salvaged database has none; then it counts all keys and stores the result.
func (s *Store) loadIndex() (*regionTree, error) {
	stored, err := readRegions(s.db)
	if err != nil {
		return nil, err
	}

	edit := indexEdit{opts: &s.opts}
	for _, region := range stored {
		edit.put(region)
	}
	if len(stored) > 0 {
		return edit.root, nil
	}

	if err := edit.split(Span{}, NewReader(s.db).scanVersions); err != nil || edit.root.region.storedKeys() == 0 {
		return edit.root, err
	}
	rows := engine.Writer{Batch: s.db.NewBatch(0)}
	defer rows.Close()

	edit.fill(&rows)
	return edit.root, rows.Commit()
}

// indexEdit changes the regions for one commit.
type indexEdit struct {
	opts    *Options
	root    *regionTree
	changed [][]byte // the beginnings of the regions that were put or removed
}

func (s *Store) editIndex() indexEdit { return indexEdit{opts: &s.opts, root: s.newest.index} }

func (e *indexEdit) put(s *region) {
	e.root = e.root.put(s, e.opts.Hash(s.Lo))
	e.changed = append(e.changed, s.Lo)
}

// fill converts the changes to rows.
func (e *indexEdit) fill(rows *engine.Writer) {
	slices.SortFunc(e.changed, bytes.Compare)

	var row []byte
	for _, lo := range slices.CompactFunc(e.changed, bytes.Equal) {
		s := e.root.find(lo)
		row = append(append(row[:0], KindRegion), lo...)
		keyBytes := len(row)
		row = binary.AppendUvarint(row, uint64(s.live))
		row = binary.AppendUvarint(row, uint64(s.deleted))
		row = binary.AppendUvarint(row, uint64(s.lastDeletion))
		rows.SetOrDelete(row[:keyBytes], row[keyBytes:], bytes.Equal(s.Lo, lo))
	}
	e.changed = nil
}

// regionWrites are the writes of a batch to one region.
type regionWrites struct {
	before *region
	writes []int32 // indexes into WriteSet.list, in key order
	split  bool
}

// addWrites counts the keys that a batch creates and deletes, and splits the regions that become too large. scan reads
// the state with these writes.
func (e *indexEdit) addWrites(w *WriteSet, scan versionScan) ([]regionWrites, error) {
	rest := w.inOrder()
	touched := make([]regionWrites, 0, len(rest))
	for len(rest) > 0 {
		before := e.root.find(w.key(rest[0]))
		after := *before

		n := 0
		for ; n < len(rest) && before.endsAfter(w.key(rest[n])); n++ {
			p := &w.list[rest[n]]
			if p.before.Version > 0 {
				after.live--
			}
			after.count(&p.kv)
		}
		if after.live != before.live || after.deleted != before.deleted {
			e.put(new(after))
		}

		tooLarge := after.storedKeys() > splitFactor*int64(e.opts.RegionKeys)
		if tooLarge {
			// Damage in the rows of other keys must not fail this write. The region then stays large.
			if err := e.split(before.Span, scan); err != nil && !errors.Is(err, engine.ErrCorrupt) {
				return nil, err
			}
		}

		touched = append(touched, regionWrites{before: before, writes: rest[:n], split: tooLarge})
		rest = rest[n:]
	}
	return touched, nil
}

// count adds a key's newest version to a region that is not in a tree yet.
func (s *region) count(kv *KeyValue) {
	if kv.Version == 0 {
		s.deleted++
		s.lastDeletion = max(s.lastDeletion, kv.ModRevision)
	} else {
		s.live++
	}
}

// split counts the keys of a region anew, and replaces it by regions of the initial size. An error changes nothing.
func (e *indexEdit) split(keys Span, scan versionScan) error {
	last := newRegion(keys)
	parts := []*region{last}
	err := scan(keys.Lo, keys.Hi, func(kv *KeyValue) error {
		if last.storedKeys() == int64(e.opts.RegionKeys) {
			last.Hi = bytes.Clone(kv.Key)
			last = newRegion(Span{last.Hi, keys.Hi})
			parts = append(parts, last)
		}
		last.count(kv)
		return nil
	})
	if err != nil {
		return err
	}

	for _, part := range parts {
		e.put(part)
	}
	return nil
}

// removeDeletion records that GC removes a deletion. GC works in the order of revisions, so with a region's last one
// all its deleted keys go. Subtracting each would be wrong: a split counts a key once, however often it was deleted.
// The region is then merged with small neighbours. The result has the slots of the merged regions.
func (e *indexEdit) removeDeletion(kv *KeyValue) (merged []*rangeSlot) {
	found := e.root.find(kv.Key)
	if found.deleted == 0 || kv.ModRevision < found.lastDeletion {
		return nil
	}

	s := new(*found)
	s.deleted = 0
	e.put(s)

	if s.Hi != nil {
		merged = e.mergeIfSmall(s, e.root.find(s.Hi))
	}
	if previous := e.root.previous(s); previous != nil {
		merged = append(merged, e.mergeIfSmall(previous, e.root.find(s.Lo))...)
	}
	return merged
}

// mergeIfSmall merges two neighbours that together do not exceed a new region, and then returns their slots.
func (e *indexEdit) mergeIfSmall(first, second *region) []*rangeSlot {
	if first.storedKeys()+second.storedKeys() > int64(e.opts.RegionKeys) {
		return nil
	}

	both := newRegion(Span{first.Lo, second.Hi})
	both.live = first.live + second.live
	both.deleted = first.deleted + second.deleted
	both.lastDeletion = max(first.lastDeletion, second.lastDeletion)

	// The engine's own tombstones stay until it compacts them, and no count shows them. Only one scan should pass them.
	both.slot.scans.Store(hotScans)

	e.root = e.root.remove(second.Lo)
	e.changed = append(e.changed, second.Lo)
	e.put(both)
	return []*rangeSlot{first.slot, second.slot}
}
