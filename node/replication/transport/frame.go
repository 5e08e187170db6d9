package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// A frame is a header followed by a body. The header holds the body length (4 bytes), the kind (1 byte), 3 zero bytes
// and a CRC-32C (4 bytes). These constants are the offsets of the kind and the checksum, and the header size.
const (
	frameKindAt = 4
	frameSumAt  = 8
	frameHeader = 12
)

const (
	maxFrame = 64 << 20
	// bodyStepBytes is how much memory is allocated for a body ahead of the data, which limits the cost of a corrupt
	// length field. A request of the default maximum size fits into one step, so its frame is never copied to grow.
	bodyStepBytes = 2 << 20
)

// The frame kinds. These values are part of the wire format and must not change.
const (
	frameVoteRequest uint8 = iota + 1
	frameVoteReply
	frameAppend
	frameAppendReply
	frameHeartbeat
	frameHeartbeatReply
	frameTimeoutNow
	frameForward
	frameForwardRefused
	frameReadRequest
	frameReadReply
	frameNotMember
	frameRepairRequest
	frameRepairReply
	frameSnapshotRequest
	framePing
	framePong
	frameTimeRequest
	frameTimeReply
)

// ErrFrame is returned for input that is not a valid frame.
var ErrFrame = errors.New("malformed frame")

// sealFrame fills in the header of a frame whose body is complete.
func sealFrame(frame []byte, kind uint8) {
	head, body := frame[:frameHeader], frame[frameHeader:]
	binary.LittleEndian.PutUint32(head, uint32(len(body)))
	head[frameKindAt] = kind
	binary.LittleEndian.PutUint32(head[frameSumAt:], frameSum(head, body))
}

// frameSum computes a frame's checksum. It covers the length and the kind as well as the body, because a body could
// decode successfully under a corrupted kind.
func frameSum(head, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(head[:frameSumAt], castagnoli()), castagnoli(), body)
}

func bodyLength(head []byte) uint32 { return binary.LittleEndian.Uint32(head) }

// readFrame reads one frame. The body is newly allocated, so the decoded message may retain it.
func readFrame(r io.Reader) (kind uint8, body []byte, err error) {
	head := make([]byte, frameHeader)
	if _, err := io.ReadFull(r, head); err != nil {
		return 0, nil, err
	}

	n := bodyLength(head)
	if n > maxFrame {
		return 0, nil, fmt.Errorf("frame has a length of %d bytes, the maximum is %d: %w", n, maxFrame, ErrFrame)
	}

	// The length cannot be trusted until the checksum is verified at the end, so grow the body as the data arrives.
	for len(body) < int(n) {
		at := len(body)
		body = append(body, make([]byte, min(int(n)-at, bodyStepBytes))...)
		if _, err := io.ReadFull(r, body[at:]); err != nil {
			return 0, nil, err
		}
	}

	kind = head[frameKindAt]
	if binary.LittleEndian.Uint32(head[frameSumAt:]) != frameSum(head, body) {
		return 0, nil, fmt.Errorf("checksum of a frame of kind %d does not match: %w", kind, ErrFrame)
	}
	return kind, body, nil
}
