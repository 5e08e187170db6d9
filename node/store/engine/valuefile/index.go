package valuefile

import (
	"encoding/binary"
	"sort"
)

// index is the encoded index of a file. It is searched in this form, so loading it takes only a read and a checksum.
type index []byte

const (
	// The offsets of an entry's fields after the revision, and its size.
	tagAt      = 8
	endAt      = 12
	entryBytes = 16

	indexSumBytes = 4
)

// add appends the entry of a record that ends at the given offset.
func (x index) add(key []byte, end int64) index {
	x = binary.LittleEndian.AppendUint64(x, revisionOf(key))
	x = binary.LittleEndian.AppendUint32(x, tagOf(key))
	return binary.LittleEndian.AppendUint32(x, uint32(end))
}

// tagOf returns the number that tells the records of one revision apart. Different keys may have the same tag.
func tagOf(key []byte) uint32 { return checksum(0, key) }

func (x index) len() int { return len(x) / entryBytes }

func (x index) revision(i int) uint64 { return binary.LittleEndian.Uint64(x[i*entryBytes:]) }

func (x index) tag(i int) uint32 { return binary.LittleEndian.Uint32(x[i*entryBytes+tagAt:]) }

// start returns the offset of record i, which is also the end of the record before it.
func (x index) start(i int) int64 {
	if i == 0 {
		return int64(len(fileHeader))
	}
	return int64(binary.LittleEndian.Uint32(x[(i-1)*entryBytes+endAt:]))
}

// search returns the number of the first record that has at least the given revision.
func (x index) search(revision uint64) int {
	return sort.Search(x.len(), func(i int) bool { return x.revision(i) >= revision })
}
