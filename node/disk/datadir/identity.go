package datadir

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/raft/codec"
)

// These constants describe the identity file. The package documentation specifies its format.
const (
	magic            = "RAFTIDN\x04"
	fixedSize        = 43 // the bytes before the name; the last two hold the name's length
	checksumSize     = 4
	maxIdentityBytes = 1 << 10
)

func encode(id Identity, salt uint64) []byte {
	b := []byte(magic)
	b = binary.LittleEndian.AppendUint64(b, uint64(id.Member))
	b = binary.LittleEndian.AppendUint64(b, uint64(id.Cluster))
	b = binary.LittleEndian.AppendUint64(b, uint64(id.Incarnation))
	b = binary.LittleEndian.AppendUint64(b, salt)
	b = codec.AppendBool(b, id.Removed)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(id.Name)))
	b = append(b, id.Name...)
	return binary.LittleEndian.AppendUint32(b, checksum(b))
}

// decode decodes the output of encode. The error matches ErrVersion or ErrCorrupt.
func decode(b []byte) (id Identity, salt uint64, err error) {
	if err := checkVersion(b); err != nil {
		return Identity{}, 0, err
	}
	if !isValid(b) {
		return Identity{}, 0, fmt.Errorf("checksum or length is wrong (%d bytes): %w", len(b), ErrCorrupt)
	}

	d := codec.NewDecoder(b[len(magic):])
	id.Member = raft.MemberID(d.Uint64())
	id.Cluster = raft.ClusterID(d.Uint64())
	id.Incarnation = raft.Incarnation(d.Uint64())
	salt = d.Uint64()
	id.Removed = d.Flags(1) != 0
	id.Name = string(b[fixedSize : len(b)-checksumSize])

	if d.Failed() || id.Member == 0 || salt == 0 {
		return Identity{}, 0, fmt.Errorf("the checksum is correct, but the content is invalid: %w", ErrCorrupt)
	}
	return id, salt, nil
}

// isValid reports whether b is a complete identity of this version with a correct checksum.
func isValid(b []byte) bool {
	if len(b) < fixedSize || string(b[:len(magic)]) != magic {
		return false
	}

	end := fixedSize + int(binary.LittleEndian.Uint16(b[fixedSize-2:]))
	if len(b) != end+checksumSize {
		return false
	}
	return binary.LittleEndian.Uint32(b[end:]) == checksum(b[:end])
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
