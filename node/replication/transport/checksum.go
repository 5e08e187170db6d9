package transport

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

// Raft messages are sent as frames, but three other things are not: handshake messages, the questions and answers with
// which members poll each other, and a member's description of itself. Each of them ends with a CRC-32C checksum. This
// file has the helpers that write and verify it.

const (
	sumSize = 4
	// maxAnswerSize is the maximum size of an answer or a description, including the checksum.
	maxAnswerSize = 1 << 20
)

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// appendSum appends the checksum of b to b.
func appendSum(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli()))
}

// cutSum verifies the checksum at the end of b, and returns the bytes before it.
func cutSum(b []byte) ([]byte, error) {
	if len(b) < sumSize {
		return nil, fmt.Errorf("message ends after %d bytes: %w", len(b), ErrFrame)
	}
	content, sum := b[:len(b)-sumSize], b[len(b)-sumSize:]
	if binary.LittleEndian.Uint32(sum) != crc32.Checksum(content, castagnoli()) {
		return nil, fmt.Errorf("%w: checksum does not match", ErrHandshake)
	}
	return content, nil
}

// encodeStruct encodes the fields of a struct in declaration order, little-endian and without padding.
func encodeStruct(v any) []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, v) // fails only for a type without a fixed size
	return b
}

// readStruct reads a struct written by encodeStruct, followed by its checksum. Errors match ErrHandshake.
func readStruct[T any](r io.Reader) (v T, err error) {
	b := make([]byte, binary.Size(v)+sumSize)
	if _, err := io.ReadFull(r, b); err != nil {
		return v, fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	content, err := cutSum(b)
	if err != nil {
		return v, err
	}
	_, err = binary.Decode(content, binary.LittleEndian, &v)
	return v, err
}

// readToEnd reads a message that is terminated by the end of the connection, and returns it without the checksum. Such
// a message has no length field, so only the checksum can reveal that it was truncated.
func readToEnd(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxAnswerSize))
	if err != nil {
		return nil, err
	}
	return cutSum(b)
}
