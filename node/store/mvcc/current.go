package mvcc

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"raftsman.dev/node/store/engine"
)

// Current calls f for what a store keeps after a compaction at the view's revision: the newest version of every key,
// and the deletions of that revision, which have version 0. Large values are left out: see KeyValue.ValueBytes and
// KeyValue.ValueSum. The order is not defined. f must not keep its argument and must not wait for a client, because an
// open iterator keeps tables in memory. Current stops at the first error of f, and returns it.
func (v *View) Current(f func(KeyValue) error) error {
	if err := v.scan(nil, nil, f); err != nil {
		return err
	}
	return EachStoredEvent(v.snap, v.State.Revision, func(e Event) error {
		if !e.Deletion() {
			return nil
		}
		return f(e.KV)
	})
}

// CurrentFrom calls f for the newest versions of the keys from a key on, in order, until f returns false. f must not
// keep its argument.
func (v *View) CurrentFrom(key []byte, f func(KeyValue) bool) error {
	return engine.WithoutStop(v.scan(key, nil, v.withValues(func(kv KeyValue) error {
		if !f(kv) {
			return engine.ErrStop
		}
		return nil
	})))
}

// CurrentByRevision is Current with all values, in the order of modification revisions, and of keys within a revision.
// That is the order in which large values are stored. f must not keep its argument, and may wait.
//
// The store is sorted by key, so the order takes memory: at most about sortBytes, besides the version that f receives.
// If that is too little for all keys, they are scanned repeatedly, and each scan selects the next ones. The scans call
// pace for every key. It may pause them briefly, or end them with an error.
func (v *View) CurrentByRevision(sortBytes int, pace func() error, f func(KeyValue) error) error {
	pass := valuePass{r: v.snap, visit: f, maxBytes: min(sortBytes/4, maxPassBytes)}
	var after versionRef
	for {
		s := selection{after: after, maxBytes: sortBytes - pass.maxBytes}
		err := v.Current(func(kv KeyValue) error {
			s.offer(kv)
			return pace()
		})
		if err != nil {
			return err
		}

		slices.SortFunc(s.refs, versionRef.compare)
		for _, ref := range s.refs {
			kv, err := v.resolve(ref)
			if err != nil {
				return err
			}
			if err := pass.add(kv); err != nil {
				return err
			}
		}

		if !s.cut {
			return pass.flush()
		}

		after = s.last
	}
}

// versionRef names the newest version or the deletion of a key. It holds the version's row if that is short, as it is
// with a separated value.
type versionRef struct {
	key      []byte
	revision Revision
	row      []byte
	complete bool // row is set
}

// maxHeldValueBytes is the size of the largest value that a versionRef holds.
const maxHeldValueBytes = 32

func (r versionRef) compare(other versionRef) int {
	if r.revision != other.revision {
		return cmp.Compare(r.revision, other.revision)
	}
	return bytes.Compare(r.key, other.key)
}

// bytes returns about how much memory the reference takes in a growing slice.
func (r versionRef) bytes() int { return 96 + len(r.key) + len(r.row) }

// resolve returns the version that a reference names, without a separated value.
func (v *View) resolve(r versionRef) (KeyValue, error) {
	if r.complete {
		return decodeRow(r.key, r.revision, r.row)
	}

	row, closer, err := v.snap.Get(VersionRow(nil, r.key, r.revision))
	switch {
	case err != nil:
		return KeyValue{}, engine.ReadError(fmt.Sprintf("key %q", r.key), err)
	case closer == nil:
		return KeyValue{}, fmt.Errorf("a scan finds key %q, but a lookup does not: %w", r.key, engine.ErrCorrupt)
	}

	kv, err := decodeRow(r.key, r.revision, bytes.Clone(row))
	return kv, cmp.Or(err, closer.Close())
}

// selection collects the smallest references that follow a given one, within a limit of memory.
type selection struct {
	after    versionRef
	maxBytes int

	refs  []versionRef
	bytes int
	cut   bool       // references after last were left out
	last  versionRef // the greatest reference that is kept, if cut
}

// offer adds a version if it belongs to the selection. At the limit it drops the greater half.
func (s *selection) offer(kv KeyValue) {
	ref := versionRef{key: kv.Key, revision: kv.ModRevision}
	done := ref.compare(s.after) <= 0
	leftForLater := s.cut && ref.compare(s.last) > 0
	if done || leftForLater {
		return
	}

	ref.key = bytes.Clone(ref.key)
	if len(kv.Value) <= maxHeldValueBytes {
		ref.row = AppendStored(nil, &kv)
		ref.complete = true
	}
	s.refs = append(s.refs, ref)
	s.bytes += ref.bytes()
	for s.bytes > s.maxBytes && len(s.refs) > 1 {
		slices.SortFunc(s.refs, versionRef.compare)
		keep := len(s.refs) / 2
		for _, dropped := range s.refs[keep:] {
			s.bytes -= dropped.bytes()
		}
		s.refs = slices.Delete(s.refs, keep, len(s.refs))
		s.cut = true
		s.last = s.refs[keep-1]
	}
}
