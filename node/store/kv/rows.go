package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"unique"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

// A row is a key-value pair of the storage engine. These are the first key bytes of this package's rows: metadata, the
// deduplication windows (the IDs of each member's recently applied commands), leases, a standby's staged steps, the
// times of revisions, and users and roles.
//
// They must all sort before mvcc.KindValue ('v'), the prefix of the rows with large values; see engine.ValueKind.
const (
	prefixMeta   = 'm'
	prefixWindow = 'n'
	prefixLease  = 'l'
	prefixStaged = 'p'
	prefixTime   = 't'
	prefixAuth   = 'u'
)

func rowVersion() []byte { return []byte("V") }
func rowApplied() []byte { return []byte("ma") }
func rowOrigin() []byte  { return []byte("mo") }
func rowAuth() []byte    { return []byte{prefixAuth} }

func rowLease(dst []byte, id int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, prefixLease), uint64(id))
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
	l.Owner = unique.Make(string(d.Rest())).Value() // many leases share one copy of the owner's name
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

// checkRow validates a row that was received in a snapshot.
func checkRow(key, value []byte, supported version.Range) error {
	var err error
	switch {
	case string(key) == string(rowVersion()):
		_, err = decodeVersion(new(codec.NewDecoder(value)), supported)
	case string(key) == string(rowApplied()):
		_, err = decodeMeta(value, supported)
	case string(key) == string(rowOrigin()):
		_, err = decodeOrigin(value)
	case key[0] == prefixWindow:
		_, _, err = decodeWindowRow(key, value)
	case key[0] == prefixAuth:
		_, err = decodeAuth(key, value)
	case key[0] == prefixLease:
		_, err = decodeLease(key, value)
	case key[0] == prefixTime:
		_, err = decodeTimeSpan(key, value)
	case key[0] == prefixStaged && len(key) == 9: // a step is checked when it is applied
	default:
		err = mvcc.CheckRow(key, value)
	}
	return err
}

// meta is the content of the "applied row", which is written with every commit. It holds the store's position in the
// log, its revisions, and other small cluster-wide state.
//
// The embedded Applied has the fields Index, Term, ConfigIndex, Membership and StateHash. The state hash is a running
// checksum of all changes, which members compare to detect divergence.
type meta struct {
	Applied
	mvcc.State
	version       version.Version
	members       []command.MemberVersions // immutable
	openToClients bool
	alarms        []command.Alarm // immutable
	renewableFrom uint64          // leases that were granted before this log index are non-renewable; see raise.go
	time          int64           // of the newest revision, or 0 if it is unknown; see times.go
	standby       Standby
}

func newMeta() meta { return meta{State: mvcc.NewState(), version: version.First} }

// The flags of the applied row.
const (
	flagOpen          = 1
	flagAlarms        = 2
	flagRenewableFrom = 4
	flagTime          = 8
	flagStandby       = 16
)

// hashKey adds a put or deletion to the state hash: the key and its new version, or zeros for a deletion.
func (m *meta) hashKey(scratch *[]byte, kv *KeyValue) {
	*scratch = codec.AppendBytes((*scratch)[:0], kv.Key)
	if kv.Version == 0 {
		kv = &KeyValue{}
	}
	*scratch = mvcc.AppendMetadata(*scratch, kv)

	table := crc32.MakeTable(crc32.Castagnoli)
	m.StateHash = crc32.Update(m.StateHash, table, *scratch)
	m.StateHash = crc32.Update(m.StateHash, table, kv.Value)
}

// hashRow adds a change of any other row to the state hash. value is empty if the row was deleted.
func (m *meta) hashRow(scratch *[]byte, key, value []byte) {
	*scratch = codec.AppendBytes((*scratch)[:0], key)
	*scratch = binary.AppendUvarint(*scratch, uint64(len(value)))

	table := crc32.MakeTable(crc32.Castagnoli)
	m.StateHash = crc32.Update(m.StateHash, table, *scratch)
	m.StateHash = crc32.Update(m.StateHash, table, value)
}

// append appends the encoded row to b. m.AppendTo is the method of the embedded mvcc.State, and encodes only that part.
func (m *meta) append(b []byte) []byte {
	b = command.AppendVersion(b, m.version)
	b = command.AppendMemberVersions(b, m.members)
	b = binary.AppendUvarint(b, m.Index)
	b = binary.AppendUvarint(b, m.Term)
	b = binary.AppendUvarint(b, m.ConfigIndex)
	b = m.AppendTo(b)
	wasStandby := m.standby.Requests > 0
	b = append(b, codec.Flags(m.openToClients, len(m.alarms) > 0, m.renewableFrom > 0, m.time > 0, wasStandby))
	if len(m.alarms) > 0 {
		b = command.AppendAlarms(b, m.alarms)
	}
	if m.renewableFrom > 0 {
		b = binary.AppendUvarint(b, m.renewableFrom)
	}
	if m.time > 0 {
		b = binary.AppendVarint(b, m.time)
	}
	if m.standby.Requests > 0 {
		b = m.standby.append(b)
	}
	b = binary.LittleEndian.AppendUint32(b, m.StateHash)
	return append(b, m.Membership...)
}

func decodeMeta(b []byte, supported version.Range) (meta, error) {
	d := codec.NewDecoder(b)
	v, err := decodeVersion(&d, supported)
	if err != nil {
		return meta{}, err
	}

	m := meta{version: v}
	m.members = command.DecodeMemberVersions(&d)
	m.Index = d.Uvarint()
	m.Term = d.Uvarint()
	m.ConfigIndex = d.Uvarint()
	m.State = mvcc.DecodeState(&d)
	f := d.Flags(flagOpen | flagAlarms | flagRenewableFrom | flagTime | flagStandby)
	m.openToClients = f&flagOpen != 0
	if f&flagAlarms != 0 {
		m.alarms = command.DecodeAlarms(&d)
	}
	if f&flagRenewableFrom != 0 {
		m.renewableFrom = d.Uvarint()
	}
	if f&flagTime != 0 {
		m.time = d.Varint()
	}
	if f&flagStandby != 0 {
		m.standby = decodeStandby(&d)
	}
	m.StateHash = d.Uint32()
	m.Membership = bytes.Clone(d.Rest())

	if d.Failed() {
		return meta{}, fmt.Errorf("applied row of %d bytes: %w", len(b), ErrCorrupt)
	}
	return m, nil
}
