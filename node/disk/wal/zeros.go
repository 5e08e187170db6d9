package wal

import "fmt"

// The blocks of a preallocated file are marked as unwritten. The first write to a block changes that mark, so its sync
// also commits the file system's journal: three operations of the disk, one after the other, instead of one. The log
// therefore writes zeros ahead of its records, and one commit of the journal serves many syncs:
//
//	| records | this write | zeros, in the same sync | preallocated |
//	                       ^ Log.offset              ^ Log.zeroed
//
// The file's content is the same with and without them, so recovery need not know of them.
const (
	zerosAheadBytes = 512 << 10
	// smallWriteBytes is the mean size of writes up to which that pays. The zeros double the bytes of the log, and
	// network volumes allow as few as 40 KiB for each operation that they allow.
	smallWriteBytes = 48 << 10
	// meanOfWrites is about how many writes make up that mean.
	meanOfWrites = 16
)

// writeZerosAhead follows a write of that size, and precedes its sync.
func (l *Log) writeZerosAhead(written int) error {
	l.meanWrite += (int64(written) - l.meanWrite) / meanOfWrites
	if l.offset <= l.zeroed || l.meanWrite > smallWriteBytes {
		return nil
	}

	nextPage := (l.offset + pageBytes - 1) / pageBytes * pageBytes
	l.zeroed = min(nextPage+zerosAheadBytes, l.size)

	// Page by page: Linux would cache a larger write as one unit, and each later sync would have to handle all of it.
	zeros := make([]byte, pageBytes)
	for at := nextPage; at < l.zeroed; at += pageBytes {
		if _, err := l.file.WriteAt(zeros[:min(pageBytes, l.zeroed-at)], at); err != nil {
			return fmt.Errorf("write zeros at %d of segment %s: %w", at, l.path(l.number), err)
		}
	}
	return nil
}
