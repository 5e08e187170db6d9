package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// The header of a frame begins with the length of the body. The package documentation draws it.
const (
	frameKindAt = 4
	frameSumAt  = 8
	frameHeader = 12
)

const (
	maxFrame = 64 << 20
	// bodyStepBytes is how much of a body is allocated before it has arrived, and so what a wrong length can cost. A
	// frame with a request of the default maximum size fits, so it is not copied while it grows.
	bodyStepBytes = 2 << 20
)

// The kinds of frames, frozen.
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
)

// ErrFrame: the bytes are not a valid frame.
var ErrFrame = errors.New("malformed frame")

// sealFrame fills in the header of a frame whose body is complete.
func sealFrame(frame []byte, kind uint8) {
	head, body := frame[:frameHeader], frame[frameHeader:]
	binary.LittleEndian.PutUint32(head, uint32(len(body)))
	head[frameKindAt] = kind
	binary.LittleEndian.PutUint32(head[frameSumAt:], frameSum(head, body))
}

// frameSum also covers the length and the kind. A body that is decoded as another kind could be a valid message.
func frameSum(head, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(head[:frameSumAt], castagnoli()), castagnoli(), body)
}

func bodyLength(head []byte) uint32 { return binary.LittleEndian.Uint32(head) }

// readFrame reads one frame. The body is newly allocated, and the message may keep it.
func readFrame(r io.Reader) (kind uint8, body []byte, err error) {
	head := make([]byte, frameHeader)
	if _, err := io.ReadFull(r, head); err != nil {
		return 0, nil, err
	}

	n := bodyLength(head)
	if n > maxFrame {
		return 0, nil, fmt.Errorf("frame has a length of %d bytes, the maximum is %d: %w", n, maxFrame, ErrFrame)
	}

	// The checksum can only be verified at the end. Until then the length is a claim, so the body grows as it arrives.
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
