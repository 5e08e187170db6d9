package transport

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

// The messages of the handshake, questions, answers and descriptions are not frames. Each ends with a checksum.

const (
	sumSize = 4
	// maxAnswerSize bounds an answer or a description, with its checksum.
	maxAnswerSize = 1 << 20
)

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// appendSum appends the checksum of all bytes before it.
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

// encodeStruct returns the fields of a struct in the order of their declaration, without padding.
func encodeStruct(v any) []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, v) // fails only for a type without a fixed size
	return b
}

// readStruct reads the result of encodeStruct and its checksum. Errors match ErrHandshake.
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

// readToEnd reads a message that ends with its connection, and returns it without the checksum. It has no length, so
// only the checksum shows that the connection has not ended too early.
func readToEnd(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxAnswerSize))
	if err != nil {
		return nil, err
	}
	return cutSum(b)
}
