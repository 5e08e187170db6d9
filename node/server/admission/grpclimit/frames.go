package grpclimit

import "encoding/binary"

// The parts of HTTP/2 that this package reads (RFC 9113, sections 3.4, 4.1 and 6).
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

// prefixBytes is the length of the prefix of a gRPC message: a flag for compression, and the message's length.
const prefixBytes = 5

// appendStreamError appends a frame at which a server must reset one stream, and keep the connection: a WINDOW_UPDATE
// of 0 bytes (section 6.9). A gRPC client reports the code Internal, after which etcd's clients resume their watches.
func appendStreamError(b []byte, stream uint32) []byte {
	b = append(b, 0, 0, 4, frameWindowUpdate, 0)
	b = binary.BigEndian.AppendUint32(b, stream)
	return binary.BigEndian.AppendUint32(b, 0)
}

// frame is the header of a frame.
type frame struct {
	length      int
	kind, flags byte
	stream      uint32
}

func parseFrame(header []byte) frame {
	return frame{
		length: int(binary.BigEndian.Uint32(header) >> 8),
		kind:   header[3],
		flags:  header[4],
		stream: binary.BigEndian.Uint32(header[5:]) &^ (1 << 31),
	}
}

// scanner finds the frames in a sequence of writes.
type scanner struct {
	header  [headerBytes]byte
	filled  int // bytes of header
	payload int // bytes before the next header
}

// scan calls found for each header that b completes.
func (s *scanner) scan(b []byte, found func(frame)) {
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
