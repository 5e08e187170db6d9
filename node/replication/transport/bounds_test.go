package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"slices"
	"testing"

	"raftsman.dev/node/raft"
)

// A peer must not be able to exhaust a member's memory with a small frame. Decoding a body may allocate at most
// maxGrowth times its size, plus freeGrowth bytes. A body consists of two msgpack arrays, the envelope and the
// message's fields. The hand-written bodies here use these msgpack type bytes:
//
//	0x90+n       an array of n elements       0xdc, 0xdd   an array with a 16-bit or 32-bit length
//	0xa0+n       a string of n bytes          0xc6, 0xdb   a byte string or a string with a 32-bit length
//	0xc0         nil                          0xdf         a map with a 32-bit length
//
// A proposal is an array of four fields, the last of which is its payload.

// allocated returns the number of bytes that f allocates. Other goroutines may allocate at the same time, so it returns
// the smallest of up to three measurements.
func allocated(f func()) uint64 {
	least := uint64(1 << 62)
	for range 3 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		if least = min(least, after.TotalAlloc-before.TotalAlloc); least < 16<<10 {
			break
		}
	}
	return least
}

// decoderBytes is the number of bytes that the decoder itself may allocate.
const decoderBytes = 64 << 10

// FuzzBody checks that decoding an arbitrary body does not panic, allocates at most a fixed multiple of the body size,
// and returns either an error or a message that can be encoded again.
func FuzzBody(f *testing.F) {
	enc := newEncoder()
	for _, b := range bodies() {
		enc.buf.Reset()
		if err := enc.add(raft.Message{Term: 1, FromIncarnation: 2, ToIncarnation: 3, Body: b}); err != nil {
			f.Fatal(err)
		}
		f.Add(enc.buf.Bytes()[frameKindAt], bytes.Clone(enc.buf.Bytes()[frameHeader:]))
	}

	for _, body := range hostileLengths() {
		f.Add(uint8(frameForward), body)
		f.Add(uint8(frameAppend), body)
	}

	f.Fuzz(func(t *testing.T, kind uint8, body []byte) {
		dec := newDecoder()
		n := allocated(func() { _, _, _ = dec.message(kind, bytes.Clone(body)) })
		if limit := uint64(maxGrowth*len(body) + freeGrowth + decoderBytes); n > limit {
			t.Fatalf("decoding a body of %d bytes allocated %d bytes, want at most %d", len(body), n, limit)
		}

		m, known, err := dec.message(kind, body)
		switch {
		case err != nil && !errors.Is(err, ErrFrame):
			t.Fatalf("error %v does not match %v", err, ErrFrame)
		case err != nil || !known:
			return
		}

		enc := newEncoder()
		if err := enc.add(m); err != nil {
			t.Fatalf("%+v was decoded but cannot be encoded: %v", m, err)
		}

		again, _, err := newDecoder().message(kind, bytes.Clone(enc.buf.Bytes()[frameHeader:]))
		if err != nil || !sameMessage(again, m) {
			t.Fatalf("%+v is encoded and decoded as %+v with error %v, want the same message", m, again, err)
		}
	})
}

// FuzzFrames checks that reading arbitrary bytes yields verified frames or an error, and that a large length field
// without data does not cause a large allocation.
func FuzzFrames(f *testing.F) {
	enc := newEncoder()
	for _, b := range bodies() {
		if err := enc.add(raft.Message{Term: 1, FromIncarnation: 2, ToIncarnation: 3, Body: b}); err != nil {
			f.Fatal(err)
		}
	}

	f.Add(bytes.Clone(enc.buf.Bytes()))
	f.Add(binary.LittleEndian.AppendUint32(nil, maxFrame))
	f.Add(binary.LittleEndian.AppendUint64(nil, maxFrame+1))

	f.Fuzz(func(t *testing.T, b []byte) {
		n := allocated(func() {
			for r := bytes.NewReader(b); ; {
				if _, _, err := readFrame(r); err != nil {
					if !errors.Is(err, ErrFrame) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
						t.Fatal(err)
					}
					return
				}
			}
		})
		// The constant part allows for readFrame, which allocates in steps of bodyStepBytes.
		if limit := uint64(4*len(b) + 3<<20); n > limit {
			t.Fatalf("reading a stream of %d bytes allocated %d bytes, want at most %d", len(b), n, limit)
		}
	})
}

// A huge list or string length that is not followed by any elements must not make the decoder allocate memory for them.
func TestLengthsAllocateNothing(t *testing.T) {
	for _, body := range hostileLengths() {
		for kind := uint8(frameVoteRequest); kind <= frameSnapshotRequest; kind++ {
			dec := newDecoder()
			if n := allocated(func() { _, _, _ = dec.message(kind, body) }); n > decoderBytes {
				t.Errorf("kind %d, body %x: %d bytes allocated, want at most %d", kind, body, n, decoderBytes)
			}
		}
	}
}

// A frame full of tiny elements must either be rejected or take little more memory than its size. A frame of normal
// proposals must be accepted. The test measures the whole process's allocations, so it must not run in parallel.
func TestSmallElementsAllocateLittle(t *testing.T) {
	const n = 4 << 20
	// list returns head followed by a msgpack array of n copies of element.
	list := func(head []byte, element ...byte) []byte {
		return append(append(bytes.Clone(head), 0xdd, 0, n>>16, 0, 0), bytes.Repeat(element, n)...)
	}
	head := []byte{0x93, 0, 0, 0, 0x91} // the envelope, and an array of one field

	// Build the two legitimate bodies: an append of 100,000 empty entries, and 100,000 forwarded proposals.
	entry := raft.Entry{Index: 1, Term: 1, Kind: raft.EntryNoop}
	entry.Seal()
	enc := newEncoder()
	err := enc.add(raft.Message{Body: raft.Append{Entries: slices.Repeat([]raft.Entry{entry}, 100_000)}})
	if err != nil {
		t.Fatal(err)
	}

	appended := bytes.Clone(enc.buf.Bytes()[frameHeader:])
	enc.buf.Reset()

	err = enc.add(raft.Message{
		Body: raft.Forward{
			Proposals: slices.Repeat([]raft.Proposal{{Ref: 1 << 40, Payload: make([]byte, 40)}}, 100_000),
		},
	})
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		kind   uint8
		body   []byte
		accept bool
	}{
		"empty proposals":   {frameForward, list(head, 0x90), false},
		"nil proposals":     {frameForward, list(head, 0xc0), false},
		"empty payloads":    {frameForward, list(head, 0x94, 0, 0, 0, 0xa0), false},
		"nil payloads":      {frameForward, list(head, 0x94, 0, 0, 0, 0xc0), false},
		"one-byte payloads": {frameForward, list(head, 0x94, 0, 0, 0, 0xa1, 1), false},
		"small refs":        {frameForwardRefused, list(head, 1), false},
		"bytes as a list":   {frameForward, list(slices.Concat(head, []byte{0x91, 0x94, 0, 0, 0}), 1), false},
		"small entries":     {frameAppend, appended, true},
		"usual proposals":   {frameForward, bytes.Clone(enc.buf.Bytes()[frameHeader:]), true},
		"nested lists":      {frameForward, bytes.Repeat([]byte{0x91}, n), false},
		"lists as payloads": {frameForward, list(head, 0x94, 0, 0, 0, 0x90), false},
	} {
		var err error
		grown := allocated(func() { _, _, err = newDecoder().message(c.kind, c.body) })
		if bound := uint64(maxGrowth*len(c.body) + freeGrowth + decoderBytes); grown > bound {
			t.Errorf("%s: %d bytes allocated for a body of %d, want at most %d", name, grown, len(c.body), bound)
		}
		if c.accept != (err == nil) {
			t.Errorf("%s: decode error = %v, want accepted = %t", name, err, c.accept)
		}
	}
}

// hostileLengths returns bodies that end right after a huge list, string or map length, at every position and depth.
func hostileLengths() [][]byte {
	// [0, 0, 0] [[[0, 0, 0, nil]], 0, 0, 0, 0, 0, 0]: a Forward, with as many fields as the longest message.
	valid := []byte{0x93, 0, 0, 0, 0x97, 0x91, 0x94, 0, 0, 0, 0xc0, 0, 0, 0, 0, 0, 0}

	var hostile [][]byte
	for at := range valid {
		for _, length := range [][]byte{
			{0xdd, 0xff, 0xff, 0xff, 0xff}, {0xdc, 0xff, 0xff}, {0xc6, 0xff, 0xff, 0xff, 0xff},
			{0xdb, 0x7f, 0xff, 0xff, 0xff}, {0xdf, 0xff, 0xff, 0xff, 0xff},
			{0xdd, 0, 0, 0, 1, 0xc6, 0xff, 0xff, 0xff, 0xff},
		} {
			hostile = append(hostile, slices.Concat(valid[:at], length))
		}
	}
	return hostile
}

// sameMessage reports whether two messages have the same encoding.
func sameMessage(a, b raft.Message) bool {
	wire := func(m raft.Message) []byte {
		e := newEncoder()
		if err := e.add(m); err != nil {
			return nil
		}
		return e.buf.Bytes()
	}
	return bytes.Equal(wire(a), wire(b))
}
