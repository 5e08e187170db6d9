package transport

import (
	"encoding/binary"
	"fmt"
	"io"
)

// recollection is the message after an accepted hello: the run ID of the sender, and what it has seen of the receiver.
// The fields are sent in this order.
type recollection struct {
	RunID   uint64
	Record  PeerRecord
	Refusal refusal // in the answer only
}

const recollectionSize = 53

func (r *recollection) encode() []byte {
	b := make([]byte, recollectionSize-4, recollectionSize)
	_, _ = binary.Encode(b, binary.LittleEndian, r) // fails only if b is too small
	return appendSum(b)
}

func readRecollection(r io.Reader) (in recollection, err error) {
	b := make([]byte, recollectionSize)
	if _, err := io.ReadFull(r, b); err != nil {
		return in, fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	if err := checkSum(b); err != nil {
		return in, err
	}
	_, err = binary.Decode(b, binary.LittleEndian, &in)
	return in, err
}
