package command

import (
	"encoding/binary"

	"github.com/klauspost/compress/s2"
)

// Compress compresses the large values of the command, which AppendTo then encodes in that form. All members store them
// as they are, so each value is compressed only once. The values must not change afterwards.
func (c *Command) Compress() {
	c.Txn.All(func(op *Op) bool {
		if op.Put == nil {
			return true
		}
		if block := compress(op.Put.Value); block != nil && len(op.Put.Value) <= maxExpansion*len(block) {
			op.Put.compressed = block
		}
		return true
	})
}

// Compressed returns the value as a block of S2, or nil if the command does not contain it in that form.
func (p *PutRequest) Compressed() []byte { return p.compressed }

// minCompressedBytes is the size of the smallest value that is worth compressing.
const minCompressedBytes = 512

// compress returns a value as a block of S2, or nil if that saves less than an eighth.
func compress(value []byte) []byte {
	if len(value) < minCompressedBytes {
		return nil
	}
	if block := s2.Encode(nil, value); len(block) <= len(value)-len(value)/8 {
		return block
	}
	return nil
}

// CompressValue returns a value as a block of S2 for the store, or nil if that saves little. The block is at most 16
// times smaller than the value: the size of the volume must bound the work of a scan, and the size of a backup.
func CompressValue(value []byte) []byte {
	block := compress(value)
	if block == nil || len(value) <= maxExpansion*len(block) {
		return block
	}

	head := len(value) - len(value)/maxExpansion
	block, err := s2.ConcatBlocks(nil, s2.Encode(nil, value[:head]), literalBlock(value[head:]))
	if err != nil {
		return nil
	}
	return block
}

// literalBlock returns a block of S2 that contains data uncompressed. data must not be empty.
func literalBlock(data []byte) []byte {
	const literalTag = 63 << 2 // followed by the length minus 1 in four bytes
	block := append(binary.AppendUvarint(nil, uint64(len(data))), literalTag)
	block = binary.LittleEndian.AppendUint32(block, uint32(len(data)-1))
	return append(block, data...)
}

// DecompressValue returns the value in a block of S2, in buf if it fits. ok is false if the block is invalid or if the
// value has more than maxBytes.
func DecompressValue(buf, block []byte, maxBytes int) (value []byte, ok bool) {
	if size, err := s2.DecodedLen(block); err != nil || size > maxBytes {
		return nil, false
	}
	value, err := s2.Decode(buf, block)
	return value, err == nil
}
