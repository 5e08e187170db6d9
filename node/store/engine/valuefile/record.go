package valuefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"

	"raftsman.dev/node/store/engine"
)

const (
	// fileHeader is the magic number and the version. It is frozen.
	fileHeader = "RFTVAL\x01\x00"

	// The offsets of a record's fields.
	keySizeAt   = 4
	valueSizeAt = 6
	valueSumAt  = 10
	headerBytes = 14

	// minKeyBytes is the size of the kind and the revision, with which each row key begins.
	minKeyBytes = 9
	// maxKeyBytes is the size of the longest row key. It bounds the memory for the keys of one file.
	maxKeyBytes = 512
	// maxPendingBytes limits the records of one write, so that offsets fit into 32 bits.
	maxPendingBytes = 1 << 30
)

var (
	errHeader = errors.New("the header of a record does not match its checksum")
	errValue  = errors.New("a value does not match its checksum")
)

// corrupt returns the error for damage at an offset of a file.
func corrupt(path string, offset int64, cause error) error {
	return fmt.Errorf("%s, offset %d: %w: %w", path, offset, cause, engine.ErrCorrupt)
}

func checksum(seed uint32, b []byte) uint32 {
	return crc32.Update(seed, crc32.MakeTable(crc32.Castagnoli), b)
}

// seedAt returns the seed of a checksum at an offset of the file with the given number.
func seedAt(number uint64, offset int64) uint32 {
	const spread = 0x9e3779b1 // odd, so different numbers give different products
	return uint32(number)*spread + uint32(offset)
}

// revisionOf returns the revision in a row key. A shorter key counts as if it continued with zeros.
func revisionOf(key []byte) uint64 {
	var revision [8]byte
	copy(revision[:], key[1:])
	return binary.BigEndian.Uint64(revision[:])
}

// RecordBytes returns the size of a row in a file.
func RecordBytes(key []byte, valueBytes int) int64 { return int64(headerBytes + len(key) + valueBytes) }

// record is an encoded record. It may end after the key, if only the header has been read.
type record []byte

func (r record) keyEnd() int { return headerBytes + int(binary.LittleEndian.Uint16(r[keySizeAt:])) }

func (r record) size() int { return r.keyEnd() + int(binary.LittleEndian.Uint32(r[valueSizeAt:])) }

func (r record) key() []byte { return r[headerBytes:r.keyEnd():r.keyEnd()] }

func (r record) value() []byte { return r[r.keyEnd():r.size():r.size()] }

func (r record) headerSum(number uint64, offset int64) uint32 {
	return checksum(seedAt(number, offset), r[keySizeAt:r.keyEnd()])
}

// hasValidHeader reports whether r begins with a header and a key that were written at this place.
func (r record) hasValidHeader(number uint64, offset int64) bool {
	if len(r) < headerBytes {
		return false
	}

	keyBytes := r.keyEnd() - headerBytes
	if keyBytes < minKeyBytes || keyBytes > maxKeyBytes || r.keyEnd() > len(r) {
		return false
	}
	return binary.LittleEndian.Uint32(r) == r.headerSum(number, offset)
}

func (r record) hasValidValue() bool {
	return binary.LittleEndian.Uint32(r[valueSumAt:]) == checksum(0, r.value())
}

// Pending collects the records for one write. The zero value is empty.
type Pending struct {
	buf   []byte
	count int
	last  int // offset of the last record in buf
}

// Add appends a row, and reports whether a value file can hold it. The caller ensures that keys ascend.
func (p *Pending) Add(key, value []byte) bool {
	isValueRow := len(key) >= minKeyBytes && key[0] == engine.ValueKind
	if !isValueRow || len(key) > maxKeyBytes || len(p.buf)+len(value) > maxPendingBytes {
		return false
	}

	p.last = len(p.buf)
	p.count++
	p.buf = binary.LittleEndian.AppendUint32(p.buf, 0) // Writer.Append sets the checksum, because it knows the place
	p.buf = binary.LittleEndian.AppendUint16(p.buf, uint16(len(key)))
	p.buf = binary.LittleEndian.AppendUint32(p.buf, uint32(len(value)))
	p.buf = binary.LittleEndian.AppendUint32(p.buf, checksum(0, value))
	p.buf = append(p.buf, key...)
	p.buf = append(p.buf, value...)
	return true
}

// Bytes returns the size of the records.
func (p *Pending) Bytes() int { return len(p.buf) }

// LastKey returns the key of the last row, or nil if there is none. It is valid until p changes.
func (p *Pending) LastKey() []byte {
	if p.count == 0 {
		return nil
	}
	return record(p.buf[p.last:]).key()
}

// Rows returns the keys and values in order.
func (p *Pending) Rows() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for r := range p.records() {
			if !yield(r.key(), r.value()) {
				return
			}
		}
	}
}

func (p *Pending) records() iter.Seq[record] {
	return func(yield func(record) bool) {
		for rest := record(p.buf); len(rest) > 0; rest = rest[rest.size():] {
			if !yield(rest[:rest.size()]) {
				return
			}
		}
	}
}

// maxKeptBytes is the largest buffer that is reused.
const maxKeptBytes = 2 << 20

// Reset removes all rows.
func (p *Pending) Reset() {
	if cap(p.buf) > maxKeptBytes {
		p.buf = nil
	}
	*p = Pending{buf: p.buf[:0]}
}
