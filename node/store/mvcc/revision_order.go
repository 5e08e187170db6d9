package mvcc

import (
	"encoding/binary"

	"raftsman.dev/node/disk/extsort"
)

// RevisionOrder is a set of versions that are being sorted by modification revision, and then by key. Large values are
// stored in that order. It must be closed, and its view must stay open until then.
//
// Because the store is sorted by key, a scan first passes all rows to an external sort. Small values are sorted along
// with their rows, and large values are read sequentially afterwards, so no key needs a random read. If the sort lacks
// disk space, it repeats the scan.
type RevisionOrder struct {
	sorter *extsort.Sorter
	values valuePass
}

// SortByRevision runs the first scan of the versions. The sort calls pace for every key that it scans. pace may pause
// the scan briefly, or end it by returning an error.
//
// The result uses about sorting.MemoryBytes of memory, in addition to the version that Each passes on.
func (v *View) SortByRevision(
	versions VersionScan, sorting extsort.Resources, pace func() error,
) (*RevisionOrder, error) {
	values := valuePass{r: v.snap, maxBytes: min(sorting.MemoryBytes/4, maxPassBytes)}
	sorting.MemoryBytes -= values.maxBytes

	// The sort key is the revision, followed by the key.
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

	sorter, err := extsort.Begin(sorting, scan, pace)
	if err != nil {
		return nil, err
	}
	return &RevisionOrder{sorter: sorter, values: values}, nil
}

// Each calls f for the versions in order, with all values. f must not retain its argument, but may block. Each may be
// called only once.
func (o *RevisionOrder) Each(f func(KeyValue) error) error {
	o.values.visit = f
	err := o.sorter.Finish(func(sortKey, row []byte) error {
		kv, err := decodeRow(sortKey[revisionBytes:], Revision(binary.BigEndian.Uint64(sortKey)), row)
		if err != nil {
			return err
		}
		return o.values.add(kv)
	})
	if err != nil {
		return err
	}
	return o.values.flush()
}

// Close frees the memory and the disk space of the sort. It may be called repeatedly.
func (o *RevisionOrder) Close() { o.sorter.Close() }
