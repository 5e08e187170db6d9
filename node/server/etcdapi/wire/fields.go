package wire

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"

	"raftsman.dev/node/store/kv"
)

// This file encodes the protobuf message KeyValue, which holds one version of a key, and the fields that it consists
// of. Watch responses (watch.go) and the responses of the KV service (kv.go) are built from them.

// The field numbers of KeyValue, from etcd's kv.proto.
const (
	versionKey            = 1
	versionCreateRevision = 2
	versionModRevision    = 3
	versionNumber         = 4
	versionValue          = 5
	versionLease          = 6
)

// Encoded sizes.
const (
	tagBytes        = 1  // for field numbers below 16
	versionOverhead = 80 // upper bound for a KeyValue and its event framing, excluding key and value
)

// appendVersion appends a KeyValue message. The message is never empty, because it always has a revision.
func appendVersion(b []byte, field protowire.Number, v *kv.KeyValue) []byte {
	return append(appendVersionHead(b, field, v), v.Value...)
}

// appendVersionHead appends all of a KeyValue message but the bytes of the value, which must follow.
func appendVersionHead(b []byte, field protowire.Number, v *kv.KeyValue) []byte {
	b = appendLength(b, field, versionLength(v))
	b = appendBytes(b, versionKey, v.Key)
	b = appendNumber(b, versionCreateRevision, uint64(v.CreateRevision))
	b = appendNumber(b, versionModRevision, uint64(v.ModRevision))
	b = appendNumber(b, versionNumber, uint64(v.Version))
	b = appendNumber(b, versionLease, uint64(v.Lease)) // protobuf allows any order of fields
	if len(v.Value) == 0 {
		return b
	}
	return appendLength(b, versionValue, len(v.Value))
}

func versionLength(v *kv.KeyValue) int {
	length := fieldBytes(len(v.Key)) + fieldBytes(len(v.Value))
	for _, n := range [...]int64{int64(v.CreateRevision), int64(v.ModRevision), v.Version, v.Lease} {
		if n != 0 {
			length += tagBytes + protowire.SizeVarint(uint64(n))
		}
	}
	return length
}

// appendNumber appends a varint field, unless n is 0.
func appendNumber(b []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return b
	}
	return binary.AppendUvarint(appendTag(b, field, protowire.VarintType), n)
}

// appendBytes appends a bytes field, unless content is empty.
func appendBytes(b []byte, field protowire.Number, content []byte) []byte {
	if len(content) == 0 {
		return b
	}
	return append(appendLength(b, field, len(content)), content...)
}

// appendLength appends the tag and length of a field. The caller appends the content.
func appendLength(b []byte, field protowire.Number, length int) []byte {
	return binary.AppendUvarint(appendTag(b, field, protowire.BytesType), uint64(length))
}

// appendTag appends the tag of a field whose number is below 16. Unlike the functions of protowire, it and
// binary.AppendUvarint are inlined.
func appendTag(b []byte, field protowire.Number, kind protowire.Type) []byte {
	return append(b, byte(field)<<3|byte(kind))
}

// fieldBytes returns the encoded size of a field whose content has the given length, or 0 for an empty field.
func fieldBytes(length int) int {
	if length == 0 {
		return 0
	}
	return tagBytes + protowire.SizeBytes(length)
}
