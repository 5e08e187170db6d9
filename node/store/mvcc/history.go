package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/engine"
)

// The history is the sequence of all events in revision order, which watchers and garbage collection read. Events are
// packed into blocks, and each block is one row of the engine. Within a block, each event consists of:
//
//   - its revision, as the difference from the previous event's revision
//   - its key
//   - the revision of the version that it replaces, or 0, so that garbage collection can find that version
//   - unless that revision is 0: twice the size of the replaced value, plus 1 if that value is separated
//   - the new version, with a length prefix
//
// A large value is "separated": it is stored in a row of its own, and the version only refers to it.

// blockBytes is the size at which a history block is closed.
const blockBytes = 32 << 10

// eventPosition identifies an event in the history by its revision and its zero-based index within that revision.
type eventPosition struct {
	revision Revision
	sub      uint32
}

func (p eventPosition) before(other eventPosition) bool {
	return cmp.Or(cmp.Compare(p.revision, other.revision), cmp.Compare(p.sub, other.sub)) < 0
}

// rowHistory returns the row key of the block whose last event is at p. Because blocks are keyed by their last event, a
// seek to an event's position finds the block that contains it.
func rowHistory(p eventPosition) []byte {
	return p.append(make([]byte, 0, 13))
}

func (p eventPosition) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(append(b, KindHistory), uint64(p.revision))
	return binary.BigEndian.AppendUint32(b, p.sub)
}

func decodeHistoryKey(key []byte) (eventPosition, error) {
	if len(key) != 13 || key[0] != KindHistory {
		return eventPosition{}, fmt.Errorf("history row %x: %w", key, engine.ErrCorrupt)
	}
	return eventPosition{Revision(binary.BigEndian.Uint64(key[1:])), binary.BigEndian.Uint32(key[9:])}, nil
}

// blockRowBytes returns the approximate size of a block's row.
func blockRowBytes(block []byte) int64 { return int64(len(block)) + 24 }

// AppendEvent appends an event to a block. last is the revision of the block's last event, or 0 for an empty block.
func AppendEvent(block []byte, last Revision, e *Event) []byte {
	block = binary.AppendUvarint(block, uint64(e.KV.ModRevision-last))
	block = codec.AppendBytes(block, e.KV.Key)

	block = binary.AppendUvarint(block, uint64(e.replaced.revision))
	if e.replaced.revision != 0 {
		block = binary.AppendUvarint(block, uint64(e.replaced.valueBytes)<<1|uint64(codec.Flags(e.replaced.separated)))
	}

	// A deletion, or a version with a separated value, is encoded as it is stored. Any other version consists of its
	// metadata and its value, which is appended directly to avoid a copy. room is a stack buffer for the short part.
	var room [64]byte
	if e.Deletion() || e.KV.separated() {
		return codec.AppendBytes(block, AppendStored(room[:0], &e.KV))
	}
	metadata := AppendMetadata(room[:0], &e.KV)
	block = binary.AppendUvarint(block, uint64(len(metadata)+len(e.KV.Value)))
	return append(append(block, metadata...), e.KV.Value...)
}

// decodeEvent decodes the next event of a block. Its key and value alias the block.
func decodeEvent(d *codec.Decoder, last Revision) (e Event, err error) {
	revision := last + Revision(d.Uvarint())
	key := d.Bytes()

	e.replaced.revision = Revision(d.Uvarint())
	if e.replaced.revision != 0 {
		size := d.Uvarint()
		e.replaced.valueBytes = uint32(size >> 1)
		e.replaced.separated = size&1 != 0
	}

	row := d.Bytes()
	inOrder := revision >= max(last, 1) && 0 <= e.replaced.revision && e.replaced.revision < revision
	if d.Failed() || !inOrder {
		return Event{}, fmt.Errorf("history block: event after revision %d: %w", last, engine.ErrCorrupt)
	}

	e.KV, err = decodeRow(key, revision, row)
	return e, err
}

// EachEvent calls f for each event in block, in order, until f returns false. Keys and values alias the block. Blocks
// from Batch.Blocks contain all values. Errors match engine.ErrCorrupt.
func EachEvent(block []byte, f func(Event) bool) error {
	d := codec.NewDecoder(block)
	for last := Revision(0); d.Len() > 0; {
		e, err := decodeEvent(&d, last)
		if err != nil || !f(e) {
			return err
		}
		last = e.KV.ModRevision
	}
	return nil
}

// checkBlock validates a history row that was received in a snapshot.
func checkBlock(key, value []byte) error {
	last, err := decodeHistoryKey(key)
	if err != nil {
		return err
	}

	newest := Revision(0)
	err = EachEvent(value, func(e Event) bool {
		newest = e.KV.ModRevision
		return true
	})
	if err != nil {
		return err
	}
	if newest != last.revision {
		return fmt.Errorf("history row %x ends at revision %d: %w", key, newest, engine.ErrCorrupt)
	}

	return nil
}

// eachBlock calls f, in order, for every block that may contain events at or after from. It stops at the first error
// from f, and returns it. f must not retain the block.
func eachBlock(r engine.Reader, from eventPosition, f func(last eventPosition, block []byte) error) error {
	from.revision = max(from.revision, 0)
	first := rowHistory(from)
	return engine.EachRow(r.NewIter, "history", first, []byte{KindHistory + 1}, func(key, block []byte) error {
		last, err := decodeHistoryKey(key)
		if err != nil {
			return err
		}
		return f(last, block)
	})
}

// EachStoredEvent calls f, in order, for every event at or after the revision from. It stops at the first error from f,
// and returns it. Separated (large) values are omitted. f must not retain its argument.
func EachStoredEvent(r engine.Reader, from Revision, f func(Event) error) error {
	return eachBlock(r, eventPosition{revision: from}, func(_ eventPosition, block []byte) error {
		return EachEventOf(block, func(e Event) error {
			if e.KV.ModRevision < from {
				return nil
			}
			return f(e)
		})
	})
}

// EachEventOf is like EachEvent, but stops at the first error from f and returns it.
func EachEventOf(block []byte, f func(Event) error) error {
	var stop error
	err := EachEvent(block, func(e Event) bool {
		stop = f(e)
		return stop == nil
	})
	return cmp.Or(err, stop)
}

// readBlock returns a copy of the first block that ends at or after from, and the position of its last event. The block
// is nil if there is none.
func readBlock(r engine.Reader, from eventPosition) (last eventPosition, block []byte, err error) {
	err = eachBlock(r, from, func(at eventPosition, found []byte) error {
		last, block = at, bytes.Clone(found)
		return engine.ErrStop
	})
	return last, block, engine.WithoutStop(err)
}
