package transport

import (
	"encoding/binary"
	"fmt"
	"io"
)

// lastSeen is the message after an accepted hello: the run ID of the sender, and what it has seen of the receiver.
// The fields are sent in this order.
type lastSeen struct {
	RunID   uint64
	Record  PeerRecord
	Refusal refusal // in the answer only
}

const lastSeenSize = 53

func (r *lastSeen) encode() []byte {
	b := make([]byte, lastSeenSize-4, lastSeenSize)
	_, _ = binary.Encode(b, binary.LittleEndian, r) // fails only if b is too small
	return appendSum(b)
}

func readLastSeen(r io.Reader) (in lastSeen, err error) {
	b := make([]byte, lastSeenSize)
	if _, err := io.ReadFull(r, b); err != nil {
		return in, fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	if err := checkSum(b); err != nil {
		return in, err
	}
	_, err = binary.Decode(b, binary.LittleEndian, &in)
	return in, err
}
