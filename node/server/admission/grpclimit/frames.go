package grpclimit

import "encoding/binary"

// The HTTP/2 sizes, frame types and flags that this package needs (RFC 9113, sections 3.4, 4.1 and 6).
const (
	prefaceBytes  = 24
	headerBytes   = 9
	maxFrameBytes = 16 << 10

	frameData         = 0
	frameHeaders      = 1
	frameReset        = 3
	frameWindowUpdate = 8
	frameContinuation = 9

	flagEndStream  = 1
	flagEndHeaders = 4
	flagPadded     = 8
)

// prefixBytes is the size of a gRPC message's prefix: a compression flag and the message length.
const prefixBytes = 5

// appendStreamError appends a WINDOW_UPDATE frame with an increment of 0. A server that reads this invalid frame must
// reset the stream but keep the connection (section 6.9). The gRPC client then reports the code Internal, after which
// etcd clients resume their watches.
func appendStreamError(b []byte, stream uint32) []byte {
	// The frame header (a payload length of 4, the type, no flags, and the stream ID) is followed by the increment.
	b = append(b, 0, 0, 4, frameWindowUpdate, 0)
	b = binary.BigEndian.AppendUint32(b, stream)
	return binary.BigEndian.AppendUint32(b, 0)
}

// frame is a parsed HTTP/2 frame header.
type frame struct {
	length      int
	kind, flags byte
	stream      uint32
}

// parseFrame parses a frame header: 3 bytes of payload length, the type, the flags, and 4 bytes of stream ID, whose top
// bit is reserved.
func parseFrame(header []byte) frame {
	return frame{
		length: int(binary.BigEndian.Uint32(header) >> 8),
		kind:   header[3],
		flags:  header[4],
		stream: binary.BigEndian.Uint32(header[5:]) &^ (1 << 31),
	}
}

// scanner finds the frame headers in a byte stream that arrives in arbitrary pieces.
type scanner struct {
	header  [headerBytes]byte
	filled  int // how many bytes of header are filled
	payload int // payload bytes that remain before the next header
}

// scan consumes the next piece of the stream, and calls found for each frame header that ends within it.
func (s *scanner) scan(b []byte, found func(frame)) {
	// Each iteration skips the rest of the current payload, and collects as much of the next header as b holds.
	for len(b) > s.payload {
		b, s.payload = b[s.payload:], 0
		n := copy(s.header[s.filled:], b)
		b, s.filled = b[n:], s.filled+n
		if s.filled == headerBytes {
			f := parseFrame(s.header[:])
			s.filled, s.payload = 0, f.length
			found(f)
		}
	}
	s.payload -= len(b)
}
