package mvcc

import (
	"encoding/binary"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// Current calls f for each version that would survive a compaction at the view's revision: the newest version of every
// live key, and the deletions made in that revision, which have Version 0. The order is unspecified. Large values are
// omitted; see KeyValue.ValueBytes and KeyValue.ValueSum. f must not retain its argument. It must not block on a client
// either, because an open iterator pins tables in memory. Current stops at the first error from f, and returns it.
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

// CurrentFrom calls f for the newest version of each live key at or after key, in key order, until f returns false. f
// must not retain its argument.
func (v *View) CurrentFrom(key []byte, f func(KeyValue) bool) error {
	return engine.WithoutStop(v.scan(key, nil, v.withValues(func(kv KeyValue) error {
		if !f(kv) {
			return engine.ErrStop
		}
		return nil
	})))
}

// CurrentByRevision is like Current, but includes all values, and visits the versions ordered by modification revision
// and then by key. Large values are stored in that order. f must not retain its argument, but may block.
//
// Because the store is sorted by key, a scan first passes all rows to an external sort. Small values are sorted along
// with their rows, and large values are read sequentially afterwards, so no key needs a random read. If the sort lacks
// disk space, it repeats the scan. The scan calls pace for every key. pace may pause the scan briefly, or end it by
// returning an error.
//
// The call uses about sorting.MemoryBytes of memory, in addition to the version that f receives.
func (v *View) CurrentByRevision(sorting extsort.Resources, pace func() error, f func(KeyValue) error) error {
	return v.byRevision(v.Current, sorting, pace, f)
}

// VersionScan iterates over a set of versions in a view, without their separated (large) values. It calls f once for
// each version, stops at the first error from f, and returns that error.
type VersionScan func(f func(KeyValue) error) error

// CheckValues verifies that the separated values of the given versions exist and match their KeyValue.ValueSum. Like
// CurrentByRevision, it reads the values in their stored order, and may run the whole scan more than once.
func (v *View) CheckValues(versions VersionScan, sorting extsort.Resources) error {
	separated := func(f func(KeyValue) error) error {
		return versions(func(kv KeyValue) error {
			if !kv.separated() {
				return nil
			}
			return f(kv)
		})
	}

	pace := func() error { return v.meter.add(command.LookupWork) }
	return v.byRevision(separated, sorting, pace, func(kv KeyValue) error { return v.meter.add(kv.fetchWork()) })
}

// byRevision implements CurrentByRevision for an arbitrary set of versions.
func (v *View) byRevision(
	versions VersionScan,
	sorting extsort.Resources,
	pace func() error,
	f func(KeyValue) error,
) error {
	pass := valuePass{r: v.snap, visit: f, maxBytes: min(sorting.MemoryBytes/4, maxPassBytes)}
	sorting.MemoryBytes -= pass.maxBytes

	// The sort key is the revision in 8 bytes, followed by the key.
	scan := func(add func(sortKey, row []byte)) error {
		var sortKey, row []byte
		return versions(func(kv KeyValue) error {
			sortKey = binary.BigEndian.AppendUint64(sortKey[:0], uint64(kv.ModRevision))
			sortKey = append(sortKey, kv.Key...)
			row = AppendStored(row[:0], &kv)
			add(sortKey, row)
			return pace()
		})
	}
	visit := func(sortKey, row []byte) error {
		kv, err := decodeRow(sortKey[8:], Revision(binary.BigEndian.Uint64(sortKey)), row)
		if err != nil {
			return err
		}
		return pass.add(kv)
	}

	if err := extsort.Sort(sorting, scan, pace, visit); err != nil {
		return err
	}
	return pass.flush()
}
