package mvcc

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// Revision is the logical time of the store.
type Revision = command.Revision

var (
	// ErrCompacted means that a read needs history which a compaction has made unreadable.
	ErrCompacted = errors.New("revision has been compacted")
	// ErrFutureRevision means that the store has not reached a revision.
	ErrFutureRevision = errors.New("revision is in the future")
)

// KeyValue is one version of one key, with etcd's metadata.
type KeyValue struct {
	Key            []byte
	Value          []byte
	CreateRevision Revision
	ModRevision    Revision
	Version        int64
	Lease          int64

	// ref is set if the value is stored in a row of its own. Value is then missing, except in the batch that writes it.
	// It is never set in a result.
	ref valueRef
}

// Event is one change of one key: a put, or a deletion. The KV of a deletion has version 0 and only Key and ModRevision
// set.
type Event struct {
	KV KeyValue

	replaced versionPlace // the version that GC removes for the event; zero if no earlier revision has left one
}

// Deletion reports whether the key was deleted.
func (e *Event) Deletion() bool { return e.KV.Version == 0 }

// SetReplaced records the version of an earlier revision that the event replaces or deletes.
func (e *Event) SetReplaced(previous Meta) { e.replaced = previous.place() }

// ReplacedBytes returns the stored size of the value that the event replaces. If that value is compressed, it is up to
// 16 times as large.
func (e *Event) ReplacedBytes() int { return int(e.replaced.valueBytes) }

// versionPlace describes the rows of a version, for their removal.
type versionPlace struct {
	revision   Revision
	valueBytes uint32 // as stored
	separated  bool
}

// rowBytes returns about how much space the rows of the version take.
func (v versionPlace) rowBytes(key []byte) int64 {
	const overhead = 24
	rows := 1
	if v.separated {
		rows++
	}
	return int64(rows*(overhead+len(key))) + int64(v.valueBytes)
}

// EventSum returns what an event adds to the history sum. A deletion has version 0. It is frozen: see the package doc.
func EventSum(event *KeyValue) uint64 {
	var fields [40]byte
	binary.LittleEndian.PutUint64(fields[0:], xxhash.Sum64(event.Key))
	binary.LittleEndian.PutUint64(fields[8:], event.ValueSum())
	binary.LittleEndian.PutUint64(fields[16:], uint64(event.ModRevision))
	binary.LittleEndian.PutUint64(fields[24:], uint64(event.Version))
	binary.LittleEndian.PutUint64(fields[32:], uint64(event.Lease))
	return xxhash.Sum64(fields[:])
}

// Meta is the part of a key's newest version that a write needs. Version 0 with a modification revision is a
// deletion. The zero value means that nothing is known of the key.
type Meta struct {
	CreateRevision Revision
	ModRevision    Revision
	Version        int64
	Lease          int64

	valueBytes uint32 // as stored
	separated  bool   // its value is stored in a row of its own
}

func (m *Meta) place() versionPlace {
	return versionPlace{revision: m.ModRevision, valueBytes: m.valueBytes, separated: m.separated}
}

// Meta returns the version without its key and its value.
func (kv *KeyValue) Meta() Meta {
	return Meta{
		CreateRevision: kv.CreateRevision,
		ModRevision:    kv.ModRevision,
		Version:        kv.Version,
		Lease:          kv.Lease,
		valueBytes:     cmp.Or(kv.ref.stored, uint32(len(kv.Value))),
		separated:      kv.separated(),
	}
}

// AppendVersion appends a version of a key: its metadata, then its value.
func AppendVersion(b []byte, kv *KeyValue) []byte { return append(AppendMetadata(b, kv), kv.Value...) }

// AppendMetadata appends the four numbers of a version.
func AppendMetadata(b []byte, kv *KeyValue) []byte {
	b = binary.AppendUvarint(b, uint64(kv.CreateRevision))
	b = binary.AppendUvarint(b, uint64(kv.ModRevision))
	b = binary.AppendUvarint(b, uint64(kv.Version))
	return binary.AppendVarint(b, kv.Lease)
}

// decodeVersion decodes the output of AppendVersion. The value aliases b.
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
		return KeyValue{}, fmt.Errorf("row of key %q: %w", key, engine.ErrCorrupt)
	}

	return kv, nil
}
