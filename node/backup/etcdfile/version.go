package etcdfile

import (
	"google.golang.org/protobuf/encoding/protowire"

	"raftsman.dev/node/store/kv"
)

// The records of the key bucket are encoded and decoded by hand, because a file can have many millions. Package proto
// takes several times as long for a small record, and copies its key and value.

// The field numbers of etcd's KeyValue message.
const (
	keyField protowire.Number = 1 + iota
	createRevisionField
	modRevisionField
	versionField
	valueField
	leaseField
)

// encodeVersion returns the bbolt record for a key version, or for a deletion if v.Version is 0. The record's key and
// value are appended to *buf, after it has been emptied.
func encodeVersion(buf *[]byte, v kv.KeyValue, sub uint64) record {
	b := appendRevision((*buf)[:0], v.ModRevision, sub)
	if v.Version == 0 {
		b = append(b, tombstoneSuffix)
		v = kv.KeyValue{Key: v.Key}
	}
	keyBytes := len(b)

	b = appendBytesField(b, keyField, v.Key)
	b = appendIntField(b, createRevisionField, int64(v.CreateRevision))
	b = appendIntField(b, modRevisionField, int64(v.ModRevision))
	b = appendIntField(b, versionField, v.Version)
	b = appendBytesField(b, valueField, v.Value)
	b = appendIntField(b, leaseField, v.Lease)

	*buf = b
	return record{key: b[:keyBytes:keyBytes], value: b[keyBytes:]}
}

// As in package proto, appendBytesField and appendIntField omit a field that has its default value.

func appendBytesField(b []byte, field protowire.Number, value []byte) []byte {
	if len(value) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), value)
}

func appendIntField(b []byte, field protowire.Number, value int64) []byte {
	if value == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(value))
}

// decodeVersion is the inverse of encodeVersion and revisionPlaceholder. The key and the value alias the record.
func decodeVersion(r record) (v kv.KeyValue, ok bool) {
	revision, deletion, ok := decodeRevision(r.key)
	if !ok || !decodeMessage(r.value, &v) {
		return kv.KeyValue{}, false
	}

	// A deletion and a placeholder have only a revision, and a deletion also has a key.
	if deletion || len(r.value) == 0 {
		return kv.KeyValue{Key: v.Key, ModRevision: revision}, true
	}
	// etcd accepts puts with an impossible version, which some tools have written. Repair them.
	if v.Version < 1 {
		v.Version = 1        // 0 would mean a deletion
		v.CreateRevision = 0 // eachCurrent replaces a missing create revision
	}
	return v, v.ModRevision == revision
}

// decodeMessage decodes etcd's KeyValue message into v, and reports whether it is valid. Like package proto, it skips
// fields with an unknown number or an unexpected type.
func decodeMessage(b []byte, v *kv.KeyValue) bool {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 || !field.IsValid() {
			return false
		}
		b = b[n:]

		switch {
		case kind == protowire.BytesType && field == keyField:
			v.Key, n = protowire.ConsumeBytes(b)
		case kind == protowire.BytesType && field == valueField:
			v.Value, n = protowire.ConsumeBytes(b)
		case kind == protowire.VarintType:
			var value uint64
			value, n = protowire.ConsumeVarint(b)
			setIntField(v, field, int64(value))
		default:
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return false
		}
		b = b[n:]
	}
	return true
}

func setIntField(v *kv.KeyValue, field protowire.Number, value int64) {
	switch field {
	case createRevisionField:
		v.CreateRevision = kv.Revision(value)
	case modRevisionField:
		v.ModRevision = kv.Revision(value)
	case versionField:
		v.Version = value
	case leaseField:
		v.Lease = value
	}
}
