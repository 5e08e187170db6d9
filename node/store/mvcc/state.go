package mvcc

import (
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// The row kinds of this package. A row's kind is the first byte of its key.
const (
	KindAttached = 'a'
	KindHistory  = 'h'
	KindVersion  = engine.VersionedKind
	KindRegion   = 's'
	KindValue    = engine.ValueKind
)

// CheckRow validates a row that was received in a snapshot. The error matches command.ErrMalformed or
// engine.ErrCorrupt.
func CheckRow(key, value []byte) error {
	var err error
	switch {
	case key[0] == KindVersion:
		err = checkVersionRow(key, value)
	case key[0] == KindHistory:
		err = checkBlock(key, value)
	case key[0] == KindRegion:
		_, err = decodeRegion(key, value)
	// Value and attachment rows have no structure to decode. Their key must only extend beyond the kind and the 8-byte
	// revision or lease ID.
	case key[0] == KindValue && len(key) > 9 && len(value) > 0:
	case key[0] == KindAttached && len(key) > 9 && len(value) == 0:
	default:
		err = fmt.Errorf("row %x is not part of this layout version: %w", key, command.ErrMalformed)
	}
	return err
}

// State holds the store's revisions and counters. The caller persists it with every commit.
type State struct {
	Revision Revision
	// Compacted is the oldest revision that can be read, or -1 before the first compaction.
	Compacted Revision
	// HistorySum is the sum of EventSum over all events.
	HistorySum uint64
	Local
}

// Local is the part of State that may differ between members.
type Local struct {
	// Purged is the newest revision whose events garbage collection (GC) may have removed, or -1.
	Purged Revision
	// UsedBytes is about the size of the versions, values and events that GC has not removed.
	UsedBytes int64

	swept, dropped eventPosition // the positions at which the two GC phases continue
}

// never is the value of Compacted before the first compaction. It is not 0 because, as in etcd, revision 0 can be
// compacted.
const never Revision = -1

// NewState returns the state of an empty store.
func NewState() State { return State{Revision: 1, Compacted: never, Local: Local{Purged: never}} }

// CheckRevision returns ErrFutureRevision or ErrCompacted if r cannot be read. An r of 0 or less means the newest
// revision.
func (s *State) CheckRevision(r Revision) error {
	switch {
	case r > s.Revision:
		return ErrFutureRevision
	case r > 0 && r < s.Compacted:
		return ErrCompacted
	}
	return nil
}

// AppendTo appends the encoded state.
func (s *State) AppendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(s.Revision))
	b = binary.AppendUvarint(b, uint64(s.Compacted+1))
	b = binary.AppendUvarint(b, uint64(s.Purged+1))
	for _, p := range []eventPosition{s.swept, s.dropped} {
		b = binary.AppendUvarint(b, uint64(p.revision))
		b = binary.AppendUvarint(b, uint64(p.sub))
	}
	b = binary.AppendVarint(b, s.UsedBytes)
	return binary.LittleEndian.AppendUint64(b, s.HistorySum)
}

// DecodeState decodes the output of State.AppendTo. An invalid state makes the decoder fail.
func DecodeState(d *codec.Decoder) (s State) {
	s.Revision = Revision(d.Uvarint())
	s.Compacted = Revision(d.Uvarint()) - 1
	s.Purged = Revision(d.Uvarint()) - 1
	s.swept = eventPosition{Revision(d.Uvarint()), uint32(d.Uvarint())}
	s.dropped = eventPosition{Revision(d.Uvarint()), uint32(d.Uvarint())}
	s.UsedBytes = d.Varint()
	s.HistorySum = d.Uint64()

	ordered := never <= s.Purged && s.Purged <= s.Compacted && s.Compacted <= s.Revision
	d.Require(s.Revision >= 1 && ordered)
	return s
}
