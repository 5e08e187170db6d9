// Package codec provides the binary encoding primitives that Raftsman's formats share. Memberships, commands, store
// rows, users and roles are all encoded with them; each format is specified in the package that owns it. This package
// imports no other Raftsman package.
//
//	uvarint      unsigned varint, as in package encoding/binary
//	varint       signed (zigzag) varint
//	bool         uvarint 0 or 1
//	bytes, text  the length as uvarint, then the content
//	uint32/64    little-endian
package codec

import "encoding/binary"

// AppendBytes appends a length-prefixed byte string to dst.
func AppendBytes(dst, v []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(v))), v...)
}

// AppendText appends a length-prefixed string to dst.
func AppendText(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// AppendBool appends 1 for true and 0 for false to dst.
func AppendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// Decoder reads values from the front of untrusted input. It never panics, and only Text allocates memory.
//
// The first invalid or truncated value makes the decoder fail. It then drops the remaining input, and all later reads
// return zero values. A caller can therefore read a whole structure, and check Failed or Done once at the end.
type Decoder struct {
	rest   []byte
	failed bool
}

// NewDecoder returns a decoder that reads from b. It does not copy b.
func NewDecoder(b []byte) Decoder { return Decoder{rest: b} }

// Fail makes the decoder fail.
func (d *Decoder) Fail() {
	d.rest = nil
	d.failed = true
}

// Require makes the decoder fail unless valid is true. Callers use it to validate the values that they have read.
func (d *Decoder) Require(valid bool) {
	if !valid {
		d.Fail()
	}
}

// Failed reports whether a value was invalid or truncated.
func (d *Decoder) Failed() bool { return d.failed }

// Done reports whether all input was read without a failure.
func (d *Decoder) Done() bool { return !d.failed && len(d.rest) == 0 }

// Len returns the number of unread bytes.
func (d *Decoder) Len() int { return len(d.rest) }

// Rest reads all remaining bytes. The result aliases the input.
func (d *Decoder) Rest() []byte {
	rest := d.rest
	d.rest = nil
	return rest
}

// Byte reads one byte.
func (d *Decoder) Byte() byte {
	if len(d.rest) == 0 {
		d.Fail()
		return 0
	}
	v := d.rest[0]
	d.rest = d.rest[1:]
	return v
}

// Flags reads a byte in which only the known bits may be set.
func (d *Decoder) Flags(known byte) byte {
	v := d.Byte()
	if v&^known != 0 {
		d.Fail()
		return 0
	}
	return v
}

// Uint32 reads four bytes, little-endian.
func (d *Decoder) Uint32() uint32 {
	if len(d.rest) < 4 {
		d.Fail()
		return 0
	}
	v := binary.LittleEndian.Uint32(d.rest)
	d.rest = d.rest[4:]
	return v
}

// Uint64 reads eight bytes, little-endian.
func (d *Decoder) Uint64() uint64 {
	if len(d.rest) < 8 {
		d.Fail()
		return 0
	}
	v := binary.LittleEndian.Uint64(d.rest)
	d.rest = d.rest[8:]
	return v
}

// Uvarint reads an unsigned varint.
func (d *Decoder) Uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.Fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// Varint reads a signed varint.
func (d *Decoder) Varint() int64 {
	v := d.Uvarint()
	return int64(v>>1) ^ -int64(v&1) // zigzag
}

// Bool reads an unsigned varint that must be 0 or 1.
func (d *Decoder) Bool() bool {
	v := d.Uvarint()
	d.Require(v <= 1)
	return v == 1
}

// Count reads the length of a list with at most limit elements. Every element takes at least one byte, so a length
// above the number of unread bytes is also invalid. This ensures that the caller's allocations are bounded by the size
// of the input.
func (d *Decoder) Count(limit int) int {
	n := d.Uvarint()
	if n > uint64(min(limit, len(d.rest))) {
		d.Fail()
		return 0
	}
	return int(n)
}

// Bytes reads a length-prefixed byte string, which is nil if it is empty. The result aliases the input, but has no
// spare capacity, so an append to it does not overwrite the input.
func (d *Decoder) Bytes() []byte {
	n := d.Uvarint()
	if n > uint64(len(d.rest)) {
		d.Fail()
		return nil
	}
	if n == 0 {
		return nil
	}
	v := d.rest[:n:n]
	d.rest = d.rest[n:]
	return v
}

// Text reads a length-prefixed string.
func (d *Decoder) Text() string { return string(d.Bytes()) }

// Flags returns a byte whose bit i is set if argument i is true.
func Flags(bits ...bool) byte {
	var f byte
	for i, set := range bits {
		if set {
			f |= 1 << i
		}
	}
	return f
}
