package etcdfile

import (
	"bytes"
	"context"
	"encoding/binary"
	"runtime/debug"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/store/kv"
)

// An etcd snapshot contains the whole key history, ordered by revision, but an import needs only the last version of
// each key. A map of all keys may not fit in memory. Instead, the records are sorted by key with an external sort, and
// the result is stored as one bit per record. In this example, "1:b" means that record 1 has the key b:
//
//	file     1:b 2:a 3:b 4:c 5:a
//	sorted   a:5 a:2 b:3 b:1 c:4    by key, then by descending record number
//	newest   3 4 5                  the first entry for each key

// recordSet is a bitmap of record numbers.
type recordSet []uint64

func newRecordSet(greatest int) recordSet { return make(recordSet, greatest/64+1) }

func (s recordSet) add(number int) { s[number/64] |= 1 << (number % 64) }

func (s recordSet) has(number int) bool { return s[number/64]&(1<<(number%64)) != 0 }

// SortingIn returns the resources for sorting a file's keys: the directory dir, and a sixteenth of Go's memory limit.
func SortingIn(dir string) extsort.Resources {
	const minBytes, maxBytes = 4 << 20, 64 << 20
	return extsort.Resources{
		MemoryBytes: int(min(max(debug.SetMemoryLimit(-1)/16, minBytes), maxBytes)),
		Scratch:     &extsort.Scratch{FS: vfs.OS(), Dir: dir},
	}
}

// inContents reports whether v is a key version at or before Contents.Revision.
func (f *File) inContents(v kv.KeyValue) bool {
	return len(v.Key) > 0 && v.ModRevision <= f.Contents.Revision
}

// findNewest sets f.newest to the last record of each key, up to Contents.Revision.
func (f *File) findNewest(ctx context.Context, tx buckets, sorting extsort.Resources) error {
	scan := func(add func(key, value []byte)) error {
		var sortKey []byte
		return eachVersion(tx, func(number int, v kv.KeyValue) error {
			if !f.inContents(v) {
				return nil
			}

			// The sort key consists of the key's length, the key, and the inverted record number, which puts the newest
			// record first. Without the length, a longer key with the same prefix could sort between the records of one
			// key.
			sortKey = binary.AppendUvarint(sortKey[:0], uint64(len(v.Key)))
			sortKey = append(sortKey, v.Key...)
			sortKey = binary.BigEndian.AppendUint64(sortKey, ^uint64(number))
			add(sortKey, nil)
			return nil
		})
	}

	f.newest = newRecordSet(f.records)
	var previous []byte
	return extsort.Sort(sorting, scan, ctx.Err, func(sortKey, _ []byte) error {
		key := sortKey[:len(sortKey)-8]
		if !bytes.Equal(key, previous) {
			f.newest.add(int(^binary.BigEndian.Uint64(sortKey[len(key):])))
			previous = append(previous[:0], key...)
		}
		return nil
	})
}
