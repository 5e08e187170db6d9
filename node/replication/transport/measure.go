package transport

import (
	"encoding/binary"
	"fmt"
)

// This file protects the decoder against frames that would exhaust memory. The msgpack library allocates a slice as
// soon as it has read an array's length, so each body is scanned before it is decoded. Checking lengths against the
// remaining bytes is not enough, because small elements take much more space in memory than on the wire:
//
//	a raft.Forward with                 in the frame   in memory
//	a length of 2^32-1, no elements     5 bytes        172 GB      rejected: the elements are missing
//	60 million proposals that are nil   60 MB          2.4 GB      rejected: it grows too much
//	100,000 proposals of 40 bytes       5.4 MB         8.8 MB      accepted

// A decoded body may take at most maxGrowth times its encoded size, plus freeGrowth bytes. Entries are not measured,
// because a raft.Entry struct is smaller than maxGrowth times its encoded header.
const (
	maxGrowth  = 4
	freeGrowth = 1 << 20
)

// The memory used by one decoded list element. Apart from entries, only two messages contain a list.
const (
	refBytes      = 8       // in ForwardRefused
	proposalBytes = 40 + 16 // in Forward: the struct, plus allocator rounding for a small payload
)

// The nesting depths at which arrays occur. maxDepth also bounds the recursion in meter and in the msgpack library.
const (
	depthMessage = 1 // the envelope, or the fields of the message
	depthField   = 2 // a list, or a struct such as raft.Position
	maxDepth     = 3 // a struct in a list
)

// meter scans msgpack without decoding it, and adds up how much memory the decoded values will take.
type meter struct {
	b            []byte // the remaining input
	elementBytes int
	cost         int
}

// measure splits a message body into its two msgpack arrays (packed) and the entries that follow them. It rejects a
// body that would take much more memory than its encoded size. It also rejects maps and extension types, which no
// message uses.
func measure(kind uint8, body []byte) (packed, entries []byte, err error) {
	m := meter{b: body, elementBytes: refBytes}
	if kind == frameForward {
		m.elementBytes = proposalBytes
	}

	for range 2 { // the envelope and the fields
		if err := m.array(depthMessage); err != nil {
			return nil, nil, err
		}
	}

	if m.cost > maxGrowth*len(body)+freeGrowth {
		return nil, nil, fmt.Errorf("a body of %d bytes would take %d bytes of memory", len(body), m.cost)
	}
	return body[:len(body)-len(m.b)], m.b, nil
}

// array reads an array with all its elements.
func (m *meter) array(depth int) error {
	if !m.atArray() || depth > maxDepth {
		return m.malformed()
	}
	n, err := m.arrayLength()
	if err != nil {
		return err
	}

	for range n {
		// Charge each element of a list. The fields of a struct at this depth are charged too, which only
		// overestimates.
		if depth == depthField {
			m.cost += m.elementBytes
		}

		if m.atArray() {
			err = m.array(depth + 1)
		} else {
			err = m.scalar()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// The msgpack type bytes for arrays. The other type bytes are documented in meter.scalar.
const (
	msgpackFixArray = 0x90 // plus a length of up to 15
	msgpackArray16  = 0xdc
	msgpackArray32  = 0xdd
)

func (m *meter) atArray() bool {
	if len(m.b) == 0 {
		return false
	}
	c := m.b[0]
	return c&0xf0 == msgpackFixArray || c == msgpackArray16 || c == msgpackArray32
}

func (m *meter) arrayLength() (int, error) {
	c := m.b[0]
	switch c {
	case msgpackArray16:
		return m.length(2)
	case msgpackArray32:
		return m.length(4)
	}
	return int(c - msgpackFixArray), m.skip(1)
}

// scalar reads nil, a boolean, a number, a string or a byte string in any encoding.
func (m *meter) scalar() error {
	if len(m.b) == 0 {
		return m.malformed()
	}

	c := m.b[0]
	// c is the type byte, as defined by the msgpack specification. A number has 1, 2, 4 or 8 bytes after its type byte,
	// and the type bytes of these sizes are consecutive.
	switch {
	case c < 0x80, c >= 0xe0, c == 0xc0, c == 0xc2, c == 0xc3: // fixint, nil, false, true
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

// bytes skips a string of n bytes and adds n to the cost, because the decoder may copy it. It takes an error so that it
// can be called directly on the results of length.
func (m *meter) bytes(n int, err error) error {
	if err != nil {
		return err
	}
	m.cost += n
	return m.skip(n)
}

// length consumes a type byte and the big-endian length of size bytes that follows it.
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
	return fmt.Errorf("invalid msgpack with %d bytes left", len(m.b))
}
