package kv

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/kv/engine"
)

// blockBytes is the size at which a history block is closed. A read of one event reads its whole block.
const blockBytes = 32 << 10

// eventPosition is the position of an event in the history: its revision and its number within that revision, from 0.
type eventPosition struct {
	revision Revision
	sub      uint32
}

// rowHistory returns the key of the block whose last event is at p. The block that contains an event is therefore the
// first one at or after the event's own position.
func rowHistory(p eventPosition) []byte {
	return p.append(make([]byte, 0, 13))
}

func (p eventPosition) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(append(b, prefixHistory), uint64(p.revision))
	return binary.BigEndian.AppendUint32(b, p.sub)
}

func decodeHistoryKey(key []byte) (eventPosition, error) {
	if len(key) != 13 || key[0] != prefixHistory {
		return eventPosition{}, fmt.Errorf("history row %x: %w", key, ErrCorrupt)
	}
	return eventPosition{Revision(binary.BigEndian.Uint64(key[1:])), binary.BigEndian.Uint32(key[9:])}, nil
}

// A block has one of two forms. In a plain block every event has its value. A bare block, which begins with a zero
// byte, states for every event and its previous version whether the value is separated.

// appendEvent appends an event to a plain block: the difference to the revision of the last event (0 in an empty
// block), the key, the key's previous revision, and the key's row, which is empty for a deletion.
func appendEvent(b []byte, last Revision, revision Revision, key []byte, before Revision, row []byte) []byte {
	b = binary.AppendUvarint(b, uint64(revision-last))
	b = codec.AppendBytes(b, key)
	b = binary.AppendUvarint(b, uint64(before))
	return codec.AppendBytes(b, row)
}

// appendBare appends an event to a bare block. It differs from appendEvent in two ways: the row has the stored form,
// and the previous revision is doubled, plus 1 if that version's value is separated.
func appendBare(b []byte, last Revision, revision Revision, key []byte, previous keyMeta, row []byte) []byte {
	if len(b) == 0 {
		b = append(b, 0)
	}
	return appendEvent(b, last, revision, key, previous.mod<<1|Revision(flags(previous.separated)), row)
}

// decodeEvent decodes the next event of a block. Its key and value alias the block.
func decodeEvent(d *codec.Decoder, last Revision, bare bool) (Event, error) {
	revision := last + Revision(d.Uvarint())
	key := d.Bytes()
	previous := d.Uvarint()
	row := d.Bytes()

	e := Event{KV: KeyValue{Key: key, ModRevision: revision}}
	decodeRow := decodeVersion
	if bare {
		e.prevSeparated = previous&1 != 0
		previous >>= 1
		decodeRow = decodeStored
	}
	e.PrevRevision = Revision(previous)

	inOrder := revision >= max(last, 1) && 0 <= e.PrevRevision && e.PrevRevision < revision
	refersToNothing := e.prevSeparated && e.PrevRevision == 0
	if d.Failed() || !inOrder || refersToNothing {
		return Event{}, fmt.Errorf("history block: event after revision %d: %w", last, ErrCorrupt)
	}
	if len(row) == 0 { // a deletion
		return e, nil
	}

	var err error
	if e.KV, err = decodeRow(key, row); err != nil {
		return Event{}, err
	}
	if e.KV.ModRevision != revision {
		return Event{}, fmt.Errorf("history block: key %q of revision %d among those of %d: %w",
			key, e.KV.ModRevision, revision, ErrCorrupt)
	}
	return e, nil
}

// newBlockDecoder returns a decoder at the first event of a block, and the block's form.
func newBlockDecoder(block []byte) (d codec.Decoder, bare bool) {
	d = codec.NewDecoder(block)
	bare = len(block) > 1 && block[0] == 0 // no event has revision 0
	if bare {
		d.Byte()
	}
	return d, bare
}

// EachEvent calls f for the events of a block, in order, until f returns false. Keys and values alias the block. Blocks
// from Changes contain all values. Errors match ErrCorrupt.
func EachEvent(block []byte, f func(Event) bool) error {
	last := Revision(0)
	d, bare := newBlockDecoder(block)
	for d.Len() > 0 {
		e, err := decodeEvent(&d, last, bare)
		if err != nil || !f(e) {
			return err
		}
		last = e.KV.ModRevision
	}

	return nil
}

// AppendEvent appends an event to a block, for simulations of the store. last is the revision of the block's last
// event, or 0 for an empty block.
func AppendEvent(block []byte, last Revision, e *Event) []byte {
	var row []byte
	if !e.Deletion() {
		row = appendVersion(nil, &e.KV)
	}
	return appendEvent(block, last, e.KV.ModRevision, e.KV.Key, e.PrevRevision, row)
}

// checkBlock validates a received history row.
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
		return fmt.Errorf("history row %x ends at revision %d: %w", key, newest, ErrCorrupt)
	}

	return nil
}

// eachBlock calls f for every block that may contain events at or after a position, in order, until f returns an error,
// which it returns. f must not keep its argument.
func eachBlock(r engine.Reader, from eventPosition, f func(last eventPosition, block []byte) error) error {
	from.revision = max(from.revision, 0)
	first := rowHistory(from)
	return eachRow(r.NewIter, "history", first, []byte{prefixHistory + 1}, func(key, block []byte) error {
		last, err := decodeHistoryKey(key)
		if err != nil {
			return err
		}
		return f(last, block)
	})
}

// eachEvent calls f for every event at or after revision from, in order, until f returns an error, which it returns.
// Separated values are missing. f must not keep its argument.
func eachEvent(r engine.Reader, from Revision, f func(Event) error) error {
	return eachBlock(r, eventPosition{revision: from}, func(_ eventPosition, block []byte) error {
		return eachEventOf(block, func(e Event) error {
			if e.KV.ModRevision < from {
				return nil
			}
			return f(e)
		})
	})
}

// eachEventOf is EachEvent until f returns an error, which it returns.
func eachEventOf(block []byte, f func(Event) error) error {
	var stop error
	err := EachEvent(block, func(e Event) bool {
		stop = f(e)
		return stop == nil
	})
	return cmp.Or(err, stop)
}

// deletionHints remember, for revisions of several blocks, the block in which a deletion was found last. Keys are
// deleted in key order and read in key order, so the next one is usually in the same block or in the next one. Without
// hints, reading the keys of a large deletion would take quadratic time.
type deletionHints map[Revision]uint32

// maxDeletionHints bounds the memory of deletionHints.
const maxDeletionHints = 4096

// findEvent reads the event of a key at a revision, without a separated value. The caller owns the result. If the
// revision put and then deleted the key, it returns the deletion. ok is false if there is no such event or if it was
// purged.
func (h deletionHints) findEvent(r engine.Reader, at Revision, key []byte) (Event, bool, error) {
	hint := h[at]
	e, ok, err := h.search(r, eventPosition{revision: at, sub: hint}, key)
	if err == nil && !ok && hint > 0 {
		return h.search(r, eventPosition{revision: at}, key)
	}
	return e, ok, err
}

// search is findEvent without the blocks that end before a position.
func (h deletionHints) search(r engine.Reader, from eventPosition, key []byte) (found Event, ok bool, err error) {
	at, passed := from.revision, from.sub // the blocks before event number passed do not contain the deletion
	err = eachBlock(r, from, func(last eventPosition, block []byte) error {
		e, inBlock, err := findInBlock(block, at, key)
		if err != nil {
			return err
		}
		if inBlock {
			e.KV.Key, e.KV.Value = bytes.Clone(e.KV.Key), bytes.Clone(e.KV.Value)
			found, ok = e, true
		}

		if last.revision > at || (ok && found.Deletion()) {
			return errStop
		}
		passed = last.sub + 1
		return nil
	})

	if ok && found.Deletion() {
		h.set(at, passed)
	}
	return found, ok, withoutStop(err)
}

// findInBlock returns the last event of a key at a revision in a block. It aliases the block. Other events are only
// skipped, not decoded: a block has up to thousands of them.
func findInBlock(block []byte, at Revision, key []byte) (found Event, ok bool, err error) {
	d, bare := newBlockDecoder(block)
	for last := Revision(0); d.Len() > 0; {
		start := d
		revision := last + Revision(d.Uvarint())
		if revision > at {
			break
		}

		matches := bytes.Equal(d.Bytes(), key) && revision == at
		d.Uvarint()
		d.Bytes()
		if matches || d.Failed() {
			if found, err = decodeEvent(&start, last, bare); err != nil {
				return Event{}, false, err
			}
			ok = true
		}
		last = revision
	}
	return found, ok, nil
}

// set records that the next search in a revision starts at an event.
func (h deletionHints) set(at Revision, sub uint32) {
	if h == nil || h[at] == sub {
		return
	}
	if len(h) == maxDeletionHints {
		clear(h)
	}
	h[at] = sub
}
