package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"raftsman.dev/node/raft"
)

// This file encodes and performs writes. A write is a group of records that become durable with one fdatasync. Its
// first record, the head, holds the state of the log before the write, the number of the newest durable write, and a
// summary of the previous write. Recovery uses the heads to tell a torn write from corruption, and to identify damaged
// entries. A write takes three steps: beginWrite, encode and finishWrite. doc.go describes the format.
//
// A seal is a write that consists only of a head. It records that the preceding write is durable, and is the only kind
// of write that is not synced. A full segment (log file) ends with a "link record" (kindNext), which holds the number
// of the following segment:
//
//	segment 1   header | head, log start, hard state, entries | head, entries | head (a seal) | link to 2
//	segment 2   header | head, log start, hard state, entries | ...
//
// Writes are numbered consecutively. l.write is the number of the next write, and l.durable is the number of the newest
// synced write.

// maxRecordBytes is the size at which a record is closed and further entries go into a new record. Read loads a whole
// record to return one of its entries, so this limits the cost of a lagging peer's request.
const maxRecordBytes = 1 << 20

// recordOverhead is the maximum number of bytes that the header and the padding add to a record's body.
const recordOverhead = recordHeaderSize + align

// shortSegmentBytes is the segment size on a disk that has no space for a full-size segment. Such a segment holds the
// writes that free space, such as a log compaction or a delete command.
const shortSegmentBytes = 64 << 10

// pendingWrite is a write that is being encoded.
type pendingWrite struct {
	b        []byte
	at       location // the location of the first byte
	salt     uint64   // the log's salt
	runs     []run    // the index items for the write's entries
	restarts bool     // the write contains a restart record, which discards all earlier entries
}

func (w *pendingWrite) location(i int) location {
	return location{w.at.segment, w.at.offset + int64(i)}
}

// add appends a record. The function body must append the record's content.
func (w *pendingWrite) add(kind byte, body func([]byte) []byte) {
	start := len(w.b)
	w.b = closeRecord(body(openRecord(w.b, kind, w.salt)), start, w.location(start))
}

// addEntries appends entries as records of bounded size. kind is kindEntries for new entries, or kindFill for "fills",
// which are copies that repair damaged entries.
//
// It also prepares the items for the log's in-memory index, which are called runs. A record of new entries is one run.
// Each fill is a run of its own, because it replaces a single entry.
func (w *pendingWrite) addEntries(kind byte, entries []raft.Entry) {
	for len(entries) > 0 {
		start, n := len(w.b), 0
		w.b = openRecord(w.b, kind, w.salt)
		bodyStart := len(w.b)
		for n < len(entries) && len(w.b)-bodyStart < maxRecordBytes {
			entryStart := len(w.b)
			w.b = entries[n].AppendTo(w.b)
			n++
			if kind == kindFill {
				w.runs = append(w.runs, runOf(kind, entries[n-1:n], w.location(entryStart), len(w.b)-entryStart))
			}
		}

		if kind == kindEntries {
			w.runs = append(w.runs, runOf(kind, entries[:n], w.location(start), len(w.b)-start))
		}

		w.b = closeRecord(w.b, start, w.location(start))
		entries = entries[n:]
	}
}

func logStartSize(start raft.LogStart) int64 {
	return logStartFixedSize + int64(len(start.Membership.AppendTo(nil)))
}

// sizeOf returns an upper bound for the encoded size of batches. An estimate is needed because the segment must be
// chosen before encoding, since each record's checksum covers its location.
func sizeOf(batches []raft.Batch) int64 {
	const recordsPerBatch = 4 // restart, hard state, entries, fills

	n := int64(0)
	for i := range batches {
		b := &batches[i]
		n += recordsPerBatch*recordOverhead + hardStateSize
		if b.LogStart != nil {
			n += logStartSize(*b.LogStart)
		}

		for j := range b.Entries {
			n += int64(b.Entries[j].Size())
		}

		for j := range b.Repairs {
			n += int64(b.Repairs[j].Size())
		}

		n += (n/maxRecordBytes + 1) * recordOverhead // addEntries splits large records
	}
	return n
}

// headSize returns an upper bound for the size of the next head record.
func (s *state) headSize() int64 {
	return int64(recordOverhead + headBodySize + len(s.summary))
}

// segmentStartSize returns an upper bound for the size of the log start and the hard state, which the first write in
// each segment repeats.
func (s *state) segmentStartSize() int64 {
	return 2*recordOverhead + hardStateSize + logStartSize(s.start)
}

// beginWrite starts a write whose records take at most the given number of bytes. It creates a new segment if the
// current one is full. It always leaves nextRecordSize bytes free for the segment's link record.
//
// This is the only step of a write that can fail with ErrNoSpace, and it does so before the log's state has changed.
func (l *Log) beginWrite(bytes int64) (*pendingWrite, error) {
	need := l.headSize() + bytes + nextRecordSize
	// The first write in a segment also repeats the log start and the hard state.
	if l.offset == segmentHeaderSize {
		need += l.segmentStartSize()
	}
	if l.file == nil || l.offset+need > l.size {
		if err := l.createSegment(need + l.segmentStartSize()); err != nil {
			return nil, err
		}
	}

	w := &pendingWrite{b: l.buf[:0], at: location{l.number, l.offset}, salt: l.opts.Salt}
	h := head{
		number:    l.write,
		durable:   l.durable,
		hard:      l.hard,
		lastIndex: l.lastIndex,
		summary:   l.summary,
	}

	// A record begins with the length of its body. Set only that for now. finishWrite fills in the size of the whole
	// write, and then the checksum.
	w.b = appendHead(openRecord(w.b, kindHead, w.salt), h)
	binary.LittleEndian.PutUint32(w.b, uint32(len(w.b)-recordHeaderSize))
	w.b = pad(w.b)
	// The head has consumed the summary of the previous write. encode now collects the summary of this write.
	l.summary = l.summary[:0]

	// Repeat the log start (a cut record) and the hard state in each new segment, because a compaction may remove all
	// earlier segments.
	if l.offset == segmentHeaderSize {
		w.add(kindCut, func(b []byte) []byte { return appendLogStart(b, l.start) })
		w.add(kindHard, func(b []byte) []byte { return appendHard(b, l.hard) })
	}

	return w, nil
}

// createSegment creates the next segment, with room for need bytes of writes. The segment's size, header and name are
// durable before its first write, so a segment that holds a write always had a valid header.
func (l *Log) createSegment(need int64) error {
	// The new header implies that all earlier writes are durable. The last write has the number l.write-1, and if it is
	// an unsynced seal, it must be synced first. If a power loss dropped that seal, Open would report corruption.
	if l.durable < l.write-1 {
		if err := l.file.Sync(); err != nil {
			return fmt.Errorf("sync segment %s: %w", l.path(l.number), err)
		}
		l.durable = l.write - 1
	}

	number, size := l.number+1, max(l.opts.SegmentBytes, segmentHeaderSize+need)
	file, err := l.createSegmentFile(l.path(number), size)
	if errors.Is(err, ErrNoSpace) && segmentHeaderSize+need <= shortSegmentBytes {
		size = min(size, shortSegmentBytes)
		file, err = l.createFile(l.path(number), size)
	}
	if err != nil {
		return err
	}

	l.mu.Lock()
	l.mu.segments[number] = file
	l.mu.Unlock()

	h := appendSegmentHeader(nil, header{number: number, firstWrite: l.write, size: uint64(size), salt: l.opts.Salt})
	if _, err := file.WriteAt(h, 0); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return fmt.Errorf("sync segment %s: %w", l.path(number), err)
	}

	// Syncing a file does not make its name durable. Without this, a power loss could remove the segment with all its
	// writes.
	if err := l.fs.SyncDir(l.dir); err != nil {
		return fmt.Errorf("sync the directory after making segment %s: %w", l.path(number), err)
	}

	full, end := l.file, location{l.number, l.offset}
	l.file = file
	l.number = number
	l.offset = segmentHeaderSize
	l.size = size
	l.zeroed = 0
	if full == nil {
		return nil
	}

	// Do this last. If the link record reached the disk before the new segment, Open would report that segment as
	// missing.
	err = l.writeNextRecord(full, end)
	full.DropCache() // only a peer that lags far behind will need it again
	return err
}

// writeNextRecord ends a segment with its link record. The record is not synced, because its only purpose is to detect
// later that the following segment is missing.
func (l *Log) writeNextRecord(file io.WriterAt, at location) error {
	b := openRecord(nil, kindNext, l.opts.Salt)
	b = closeRecord(binary.LittleEndian.AppendUint64(b, at.segment+1), 0, at)
	if _, err := file.WriteAt(b, at.offset); err != nil {
		return fmt.Errorf("name the next segment in %s: %w", l.path(at.segment), err)
	}
	return nil
}

// encode appends a batch's records to w, and updates the log's state.
func (l *Log) encode(w *pendingWrite, b *raft.Batch) {
	l.summary = appendSummary(l.summary, b)
	// A restart record discards all earlier entries, as after a snapshot.
	if b.LogStart != nil {
		w.add(kindRestart, func(to []byte) []byte { return appendLogStart(to, *b.LogStart) })
		w.runs, w.restarts = nil, true
		l.start, l.lastIndex = *b.LogStart, b.LogStart.Position.Index
	}
	if b.Hard != nil {
		w.add(kindHard, func(to []byte) []byte { return appendHard(to, *b.Hard) })
		l.hard = *b.Hard
	}

	if n := len(b.Entries); n > 0 {
		l.lastIndex = b.Entries[n-1].Index
	}

	w.addEntries(kindEntries, b.Entries)
	w.addEntries(kindFill, b.Repairs)
}

// finishWrite completes the head with the size of the whole write, and writes everything with one call. It then syncs
// if sync is set.
func (l *Log) finishWrite(w *pendingWrite, sync bool) error {
	binary.LittleEndian.PutUint64(w.b[writeSizeOffset:], uint64(len(w.b)))
	// The head is the first record in w.b, and begins with the length of its body.
	head := w.b[:recordHeaderSize+binary.LittleEndian.Uint32(w.b)]
	binary.LittleEndian.PutUint32(w.b[checksumOffset:], checksum(w.at, head))

	writing := l.opts.Clock.Now()
	if n, err := l.file.WriteAt(w.b, w.at.offset); err != nil {
		return fmt.Errorf("write %d bytes at %d of segment %s (%d written): %w",
			len(w.b), w.at.offset, l.path(w.at.segment), n, err)
	}
	l.writes.Observe(l.opts.Clock.Since(writing))

	l.offset += int64(len(w.b))
	l.write++
	l.buf = w.b
	l.needsSeal = sync // only a seal is unsynced, and a seal does not need a seal itself
	if !sync {
		return nil
	}

	if err := l.writeZerosAhead(len(w.b)); err != nil {
		return err
	}

	began := l.opts.Clock.Now()
	l.syncBegan.Store(int64(began.Sub(l.opened)))
	err := l.file.Sync()
	l.syncBegan.Store(0)
	if err != nil {
		return fmt.Errorf("sync segment %s: %w", l.path(w.at.segment), err)
	}
	l.syncs.Observe(l.opts.Clock.Since(began))

	// Only now may a later head list this write as durable. The sync has also covered any preceding seal.
	l.durable = l.write - 1
	return nil
}
