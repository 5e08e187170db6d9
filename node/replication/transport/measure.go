package transport

import (
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/raft"
)

// maxGrowth and freeGrowth limit the memory that a decoded body may take: maxGrowth times its encoded size, and
// freeGrowth bytes more. Lists of small elements grow most: an empty payload takes one byte in the frame, and a whole
// proposal in memory.
const (
	maxGrowth  = 4
	freeGrowth = 1 << 20
)

// Additional memory in bytes for each integer in a list, and for each payload: its slice, rounding by the allocator,
// and the proposal.
const (
	numberGrowth  = 8
	payloadGrowth = 24 + 16 + 48
)

// The positions of the lists in an envelope.
const (
	fieldRefs     = 8
	fieldPayloads = 9
)

// msgpackNil is the encoding of nil. The other type bytes of msgpack are named where they are read.
const msgpackNil = 0xc0

// meter reads a body before it is decoded and computes how much memory it will take.
type meter struct {
	b    []byte
	cost int
}

// measure rejects a body that is not an envelope, or that would take much more memory than its encoded size. The body
// of a newer version may have additional fields, but no additional lists.
func measure(body []byte) error {
	m := meter{b: body}
	fields, err := m.list()
	if err != nil {
		return err
	}
	for at := range fields {
		if err := m.field(at); err != nil {
			return err
		}
	}

	if m.cost > maxGrowth*len(body)+freeGrowth {
		return fmt.Errorf("a body of %d bytes would take %d bytes of memory: %w", len(body), m.cost, ErrFrame)
	}
	return nil
}

// field reads one field of the envelope.
func (m *meter) field(at int) error {
	isList := at == fieldRefs || at == fieldPayloads
	if !isList || len(m.b) == 0 || m.b[0] == msgpackNil {
		return m.scalar()
	}

	n, err := m.list()
	if err != nil {
		return err
	}
	if at == fieldPayloads {
		m.cost += n * payloadGrowth
	} else {
		m.cost += n * numberGrowth
	}

	for range n {
		if err := m.scalar(); err != nil {
			return err
		}
	}
	return nil
}

// list reads the length of a list. Every element takes at least one byte, so the length cannot exceed the remaining
// bytes.
func (m *meter) list() (n int, err error) {
	if len(m.b) == 0 {
		return 0, m.malformed()
	}

	c := m.b[0]
	switch {
	case c&0xf0 == 0x90: // fixarray
		n, err = int(c&0x0f), m.skip(1)
	case c == 0xdc: // array 16
		n, err = m.length(2)
	case c == 0xdd: // array 32
		n, err = m.length(4)
	default:
		return 0, m.malformed()
	}

	if err != nil {
		return 0, err
	}
	if n > len(m.b) {
		return 0, m.malformed()
	}
	return n, nil
}

// scalar reads nil, a boolean, a number, a string or a byte string in any encoding.
func (m *meter) scalar() error {
	if len(m.b) == 0 {
		return m.malformed()
	}

	c := m.b[0]
	switch {
	case c < 0x80, c >= 0xe0, c == msgpackNil, c == 0xc2, c == 0xc3: // fixint, nil, false, true
		return m.skip(1)
	case c&0xe0 == 0xa0: // fixstr
		return m.bytes(int(c&0x1f), m.skip(1))
	case c == 0xc4, c == 0xd9: // bin 8, str 8
		return m.bytes(m.length(1))
	case c == 0xc5, c == 0xda: // bin 16, str 16
		return m.bytes(m.length(2))
	case c == 0xc6, c == 0xdb: // bin 32, str 32
		return m.bytes(m.length(4))
	case c >= 0xcc && c <= 0xcf: // uint 8 to 64
		return m.skip(1 + 1<<(c-0xcc))
	case c >= 0xd0 && c <= 0xd3: // int 8 to 64
		return m.skip(1 + 1<<(c-0xd0))
	case c == 0xca, c == 0xcb: // float 32, float 64
		return m.skip(5 + 4*int(c-0xca))
	}

	return m.malformed()
}

// bytes skips n bytes, which the decoder may copy.
func (m *meter) bytes(n int, err error) error {
	if err != nil {
		return err
	}
	m.cost += n
	return m.skip(n)
}

// length reads a length of size bytes after the type byte.
func (m *meter) length(size int) (int, error) {
	if len(m.b) < 1+size {
		return 0, m.malformed()
	}
	var wide [4]byte
	copy(wide[4-size:], m.b[1:1+size])
	return int(binary.BigEndian.Uint32(wide[:])), m.skip(1 + size)
}

func (m *meter) skip(n int) error {
	if n > len(m.b) {
		return m.malformed()
	}
	m.b = m.b[n:]
	return nil
}

func (m *meter) malformed() error {
	return fmt.Errorf("invalid field with %d bytes left: %w", len(m.b), ErrFrame)
}

// countEntries returns the number of entries in a block, based only on their lengths.
func countEntries(b []byte) (n int) {
	for ; len(b) >= raft.EntryHeaderSize; n++ {
		size := uint64(raft.EntryHeaderSize) + uint64(binary.LittleEndian.Uint32(b))
		b = b[min(size, uint64(len(b))):]
	}
	return n
}
