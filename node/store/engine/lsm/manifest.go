package lsm

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
)

// Pebble treats an invalid manifest record as a torn write: it opens the database at the state before that record, and
// deletes all later tables. If flipping a single bit makes the record valid, however, the record is corrupt rather than
// torn. In that case Open fails, and SalvageReader reads the corrected manifest.
//
// A manifest uses LevelDB's log format: a sequence of blocks, each filled with chunks. A chunk consists of a checksum
// (4 bytes), the payload length (2 bytes), a type (1 byte), and the payload.
const (
	manifestBlockBytes = 32 << 10
	chunkHeaderBytes   = 7
)

// checkManifest returns an error that matches engine.ErrCorrupt if the manifest in dir has a flipped bit. It ignores
// all other problems, which Pebble reports when it opens the database.
func checkManifest(fs vfs.FS, dir string) error {
	description, err := pebble.Peek(dir, fs)
	if err != nil || !description.Exists {
		return nil
	}
	f, err := fs.Open(description.ManifestFilename)
	if err != nil {
		return nil
	}
	defer f.Close()

	block := make([]byte, manifestBlockBytes)
	for {
		n, err := io.ReadFull(f, block)
		if correctBlock(block[:n]) {
			return fmt.Errorf("%s has a flipped bit: %w", description.ManifestFilename, engine.ErrCorrupt)
		}
		if err != nil {
			return nil
		}
	}
}

// correctedManifest reads a manifest with its flipped bits corrected. Pebble reads it block by block.
type correctedManifest struct{ vfs.File }

func (f correctedManifest) Read(block []byte) (int, error) {
	n, err := f.File.Read(block)
	correctBlock(block[:n])
	return n, err
}

// correctBlock repairs, in place, the chunks in block that have one flipped bit, and reports whether there were any. It
// stops at the first chunk that it cannot repair.
func correctBlock(block []byte) (corrected bool) {
	for len(block) >= chunkHeaderBytes {
		if !isValidChunk(block) {
			if !correctChunk(block) {
				break
			}
			corrected = true
		}
		block = block[chunkBytes(block):]
	}
	return corrected
}

// correctChunk tries flipping each bit of the block's first chunk, and reports whether that made the chunk valid. This
// takes a second for a chunk of the maximum size.
func correctChunk(block []byte) bool {
	suspects := chunkBytes(block)
	if suspects > len(block) { // the chunk is torn, unless the length in its header is wrong
		suspects = chunkHeaderBytes
	}

	for bit := range 8 * suspects {
		block[bit/8] ^= 1 << (bit % 8)
		if isValidChunk(block) {
			return true
		}
		block[bit/8] ^= 1 << (bit % 8)
	}
	return false
}

func chunkBytes(block []byte) int {
	return chunkHeaderBytes + int(binary.LittleEndian.Uint16(block[4:]))
}

// isValidChunk verifies the first chunk. Its checksum covers the type and the payload.
func isValidChunk(block []byte) bool {
	end := chunkBytes(block)
	if end > len(block) {
		return false
	}

	return maskedChecksum(block[chunkHeaderBytes-1:end]) == binary.LittleEndian.Uint32(block)
}

// maskedChecksum is LevelDB's masked CRC-32C, which Pebble uses in manifests and tables.
func maskedChecksum(b []byte) uint32 {
	const maskRotation, maskDelta = 17, 0xa282ead8
	sum := crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
	return bits.RotateLeft32(sum, maskRotation) + maskDelta
}
