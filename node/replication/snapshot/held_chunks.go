package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// A snapshot connection starts with a message from the receiver that specifies which chunks it already holds from an
// interrupted transfer, so that the sender can resume. Its numbers are little-endian:
//
//	offset  size
//	0       8     heldMagic
//	8       8     ID of the snapshot
//	16      8     number of chunks
//	24      4     their combined checksum
//	28      4     1 if the receiver is busy, otherwise 0
//	32      4     CRC-32C of the bytes above

const (
	heldMagic = "\x00RAFTSR\x03"
	heldSize  = 36
)

// ErrBusy is returned if the receiver is busy with another snapshot.
var ErrBusy = errors.New("another snapshot is being received")

// HeldChunks describes the prefix of a snapshot that a receiver holds: the number of chunks, and their combined
// checksum. The sender and the receiver both keep track of it. The zero value means that no chunks are held.
type HeldChunks struct {
	ID     ID
	Chunks uint64
	Sum    uint32
}

// chunkSum returns the checksum for b as the next chunk. It covers the chunk number as well as the content.
func (h *HeldChunks) chunkSum(b []byte) uint32 {
	n := binary.LittleEndian.AppendUint64(nil, h.Chunks)
	return crc32.Update(crc32.Checksum(n, castagnoli()), castagnoli(), b)
}

// add records the next chunk, given its checksum.
func (h *HeldChunks) add(sum uint32) {
	h.Chunks++
	h.Sum = crc32.Update(h.Sum, castagnoli(), binary.LittleEndian.AppendUint32(nil, sum))
}

// footerSum returns the checksum that ends a snapshot. It covers the number of chunks and their combined checksum.
func (h *HeldChunks) footerSum() uint32 {
	b := binary.LittleEndian.AppendUint64(nil, h.Chunks)
	return crc32.Checksum(binary.LittleEndian.AppendUint32(b, h.Sum), castagnoli())
}

// WriteHeldChunks sends the receiver's first message. If busy is true, the receiver is receiving another snapshot, and
// the sender must not send anything. Errors come from w.
func WriteHeldChunks(w io.Writer, h HeldChunks, busy bool) error {
	b := []byte(heldMagic)
	b = binary.LittleEndian.AppendUint64(b, uint64(h.ID))
	b = binary.LittleEndian.AppendUint64(b, h.Chunks)
	b = binary.LittleEndian.AppendUint32(b, h.Sum)
	flag := uint32(0)
	if busy {
		flag = 1
	}

	b = binary.LittleEndian.AppendUint32(b, flag)
	if _, err := w.Write(binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli()))); err != nil {
		return fmt.Errorf("write which snapshot chunks are held: %w", err)
	}
	return nil
}

// ReadHeldChunks reads the receiver's first message. Errors match ErrBusy or ErrMalformed.
func ReadHeldChunks(r io.Reader) (HeldChunks, error) {
	var b [heldSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return HeldChunks{}, fmt.Errorf("read which snapshot chunks the receiver holds: %w", interrupted(err))
	}

	sum, flag := binary.LittleEndian.Uint32(b[heldSize-4:]), binary.LittleEndian.Uint32(b[28:])
	if string(b[:8]) != heldMagic || crc32.Checksum(b[:heldSize-4], castagnoli()) != sum || flag > 1 {
		return HeldChunks{}, fmt.Errorf("invalid message about the snapshot chunks that the receiver holds: %x: %w",
			b, ErrMalformed)
	}
	if flag == 1 {
		return HeldChunks{}, ErrBusy
	}

	h := HeldChunks{
		ID:     ID(binary.LittleEndian.Uint64(b[8:])),
		Chunks: binary.LittleEndian.Uint64(b[16:]),
		Sum:    binary.LittleEndian.Uint32(b[24:]),
	}
	if h.ID == 0 && h != (HeldChunks{}) {
		return HeldChunks{}, fmt.Errorf("%d chunks are held, but the snapshot ID is missing: %w",
			h.Chunks, ErrMalformed)
	}

	return h, nil
}
