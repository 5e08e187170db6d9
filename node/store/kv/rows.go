package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"unique"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

const (
	// layoutVersion is the version of the rows, the only one that this program reads and writes.
	layoutVersion = 6

	prefixMeta     = 'm'
	prefixKey      = engine.VersionedKind
	prefixWindow   = 'w'
	prefixHistory  = 'h'
	prefixLease    = 'l'
	prefixAttached = 'a'
	prefixValue    = 'v'
	prefixAuth     = 'u'
)

func rowVersion() []byte { return []byte("mv") }
func rowApplied() []byte { return []byte("ma") }
func rowOrigin() []byte  { return []byte("mo") }
func rowAuth() []byte    { return []byte{prefixAuth} }

func rowLease(dst []byte, id int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, prefixLease), uint64(id))
}

func rowAttached(dst []byte, id int64, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(append(dst, prefixAttached), uint64(id)), key...)
}

func decodeAttached(key []byte) (lease int64, attached []byte, err error) {
	if len(key) <= 9 {
		return 0, nil, fmt.Errorf("row %x of a lease's attached key: %w", key, ErrCorrupt)
	}
	return int64(binary.BigEndian.Uint64(key[1:])), key[9:], nil
}

func appendLease(b []byte, l *Lease) []byte {
	b = binary.AppendVarint(b, l.TTL)
	b = binary.AppendVarint(b, l.RemainingTTL)
	b = binary.AppendUvarint(b, l.Granted)
	return append(b, l.Owner...)
}

func decodeLease(key, b []byte) (Lease, error) {
	d := codec.NewDecoder(b)
	l := Lease{TTL: d.Varint(), RemainingTTL: d.Varint(), Granted: d.Uvarint()}
	l.Owner = unique.Make(string(d.Rest())).Value() // many leases share one copy of a name
	if len(key) != 9 || !d.Done() {
		return Lease{}, fmt.Errorf("lease row %x: %w", key, ErrCorrupt)
	}
	l.ID = int64(binary.BigEndian.Uint64(key[1:]))
	return l, nil
}

func rowWindow(origin uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{prefixWindow}, origin)
}

func decodeWindowRow(key, value []byte) (uint64, window, error) {
	if len(key) != 9 || key[0] != prefixWindow {
		return 0, window{}, fmt.Errorf("window row %x: %w", key, ErrCorrupt)
	}
	w, err := decodeWindow(value)
	return binary.BigEndian.Uint64(key[1:]), w, err
}

// checkRow rejects a received row that this store would not have written.
func checkRow(key, value []byte) error {
	var err error
	switch {
	case string(key) == string(rowVersion()):
		err = checkLayout(value)
	case string(key) == string(rowApplied()):
		_, err = decodeMeta(value)
	case string(key) == string(rowOrigin()):
		_, err = decodeOrigin(value)
	case key[0] == prefixKey:
		err = checkVersionRow(key, value)
	case key[0] == prefixValue && len(key) > 9:
	case key[0] == prefixWindow:
		_, _, err = decodeWindowRow(key, value)
	case key[0] == prefixHistory:
		err = checkBlock(key, value)
	case key[0] == prefixAuth:
		_, err = decodeAuth(key, value)
	case key[0] == prefixLease:
		_, err = decodeLease(key, value)
	case key[0] == prefixAttached && len(key) > 9 && len(value) == 0:
	default:
		err = fmt.Errorf("row %x is not part of this layout version: %w", key, ErrMalformed)
	}
	return err
}

// meta is the applied row (m a): the store's position in the log and in time.
type meta struct {
	Applied
	revision      Revision
	historySum    uint64
	openToClients bool
	alarms        []command.Alarm // immutable
	// compacted is the oldest revision that can be read, or never before the first compaction.
	compacted Revision
	localMeta
}

// The flags of the applied row.
const (
	flagOpen   = 1
	flagAlarms = 2
)

// localMeta is the part of the applied row in which members may differ.
type localMeta struct {
	// purged is the newest revision whose events may be incomplete, or never.
	purged Revision
	// swept and dropped are the positions at which the two parts of GC continue; see purgeStep.
	swept, dropped eventPosition
	// usedBytes is about the size of the versions, values and events that GC has not removed.
	usedBytes int64
}

// never is the compacted revision before the first compaction: as in etcd, revision 0 can still be compacted.
const never Revision = -1

func newMeta() meta { return meta{revision: 1, compacted: never, localMeta: localMeta{purged: never}} }

// hashKey adds the result of one operation on a key to the state hash: the key and its version, or zeros if the key
// was deleted.
func (m *meta) hashKey(scratch *[]byte, kv *KeyValue) {
	*scratch = codec.AppendBytes((*scratch)[:0], kv.Key)
	if kv.Version == 0 {
		kv = &KeyValue{}
	}
	*scratch = appendMetadata(*scratch, kv)

	table := crc32.MakeTable(crc32.Castagnoli)
	m.StateHash = crc32.Update(m.StateHash, table, *scratch)
	m.StateHash = crc32.Update(m.StateHash, table, kv.Value)
}

// hashRow adds a change of any other row to the state hash: the row's key and value; the value is empty if the
// row was deleted.
func (m *meta) hashRow(scratch *[]byte, key, value []byte) {
	*scratch = codec.AppendBytes((*scratch)[:0], key)
	*scratch = codec.AppendBytes(*scratch, value)
	m.StateHash = crc32.Update(m.StateHash, crc32.MakeTable(crc32.Castagnoli), *scratch)
}

func (m *meta) append(b []byte) []byte {
	b = binary.AppendUvarint(b, m.Index)
	b = binary.AppendUvarint(b, m.Term)
	b = binary.AppendUvarint(b, m.ConfigIndex)
	b = binary.AppendUvarint(b, uint64(m.revision))
	b = binary.AppendUvarint(b, uint64(m.compacted+1))
	b = binary.AppendUvarint(b, uint64(m.purged+1))
	for _, p := range []eventPosition{m.swept, m.dropped} {
		b = binary.AppendUvarint(b, uint64(p.revision))
		b = binary.AppendUvarint(b, uint64(p.sub))
	}
	b = binary.AppendVarint(b, m.usedBytes)
	b = append(b, codec.Flags(m.openToClients, len(m.alarms) > 0))
	if len(m.alarms) > 0 {
		b = command.AppendAlarms(b, m.alarms)
	}
	b = binary.LittleEndian.AppendUint32(b, m.StateHash)
	b = binary.LittleEndian.AppendUint64(b, m.historySum)
	return append(b, m.Membership...)
}

func decodeMeta(b []byte) (meta, error) {
	d := codec.NewDecoder(b)
	var m meta
	m.Index = d.Uvarint()
	m.Term = d.Uvarint()
	m.ConfigIndex = d.Uvarint()
	m.revision = Revision(d.Uvarint())
	m.compacted = Revision(d.Uvarint()) - 1
	m.purged = Revision(d.Uvarint()) - 1
	m.swept = eventPosition{Revision(d.Uvarint()), uint32(d.Uvarint())}
	m.dropped = eventPosition{Revision(d.Uvarint()), uint32(d.Uvarint())}
	m.usedBytes = d.Varint()
	f := d.Flags(flagOpen | flagAlarms)
	m.openToClients = f&flagOpen != 0
	if f&flagAlarms != 0 {
		m.alarms = command.DecodeAlarms(&d)
	}
	m.StateHash = d.Uint32()
	m.historySum = d.Uint64()
	m.Membership = bytes.Clone(d.Rest())

	ordered := never <= m.purged && m.purged <= m.compacted && m.compacted <= m.revision
	if d.Failed() || m.revision < 1 || !ordered {
		return meta{}, fmt.Errorf("applied row of %d bytes: %w", len(b), ErrCorrupt)
	}
	return m, nil
}

// appendVersion appends a version of a key: its metadata, then its value.
func appendVersion(b []byte, kv *KeyValue) []byte { return append(appendMetadata(b, kv), kv.Value...) }

func appendMetadata(b []byte, kv *KeyValue) []byte {
	b = binary.AppendUvarint(b, uint64(kv.CreateRevision))
	b = binary.AppendUvarint(b, uint64(kv.ModRevision))
	b = binary.AppendUvarint(b, uint64(kv.Version))
	return binary.AppendVarint(b, kv.Lease)
}

// decodeVersion decodes the output of appendVersion. The value aliases b.
func decodeVersion(key, b []byte) (KeyValue, error) {
	d := codec.NewDecoder(b)
	kv := KeyValue{
		Key:            key,
		CreateRevision: Revision(d.Uvarint()),
		ModRevision:    Revision(d.Uvarint()),
		Version:        int64(d.Uvarint()),
		Lease:          d.Varint(),
		Value:          d.Rest(),
	}
	if d.Failed() || kv.Version < 1 || kv.CreateRevision < 1 || kv.ModRevision < kv.CreateRevision {
		return KeyValue{}, fmt.Errorf("row of key %q: %w", key, ErrCorrupt)
	}

	return kv, nil
}
