// Package snapshot transfers one member's state to another member as a stream of checksummed chunks. An interrupted
// transfer can be resumed.
//
// # Format (version 3; integers are little-endian)
//
// The receiver sends the first message, which specifies the chunks that it already holds from an interrupted transfer:
//
//	held (36 bytes)
//	offset size
//	0      8    magic "\x00RAFTSR\x03": the last byte is the version
//	8      8    ID of the snapshot, 0 if no chunks are held
//	16     8    number of chunks held, counted from the first one
//	24     4    CRC-32C of the checksums (4 bytes each) of these chunks, in order
//	28     4    1 if the receiver is busy with another snapshot, else 0. After a 1 the sender sends nothing
//	32     4    CRC-32C of all bytes before
//
// If the sender still has that snapshot, it sends only the remaining chunks. Otherwise it sends a new snapshot from the
// start. A stream consists of a header, any number of chunks, and a footer:
//
//	header
//	0      8    magic "RAFTSNP\x03": the last byte is the version
//	8      4    n, the length of the metadata, at most 1 MiB
//	12     4    CRC-32C of the metadata
//	16     n    metadata: cluster ID (8), term of the sender (8), index (8) and term (8) of the last entry in the
//	            state, index of the entry that holds the membership (8), snapshot ID (8), number of the first chunk
//	            in this stream (8), estimated size of the state on disk in bytes (8), membership
//
//	chunk
//	0      4    n, the length of the content, from 1 byte to 32 MiB (MaxChunk)
//	4      4    CRC-32C of the number of the chunk (8 bytes, the first chunk of a snapshot is 0) and the content
//	8      n    content, opaque to this package
//
//	footer
//	0      4    zero
//	4      4    CRC-32C of two values: the number of chunks (8 bytes), and the CRC-32C (4 bytes) of the checksums of
//	            all chunks in order. Both include the chunks that the receiver held before
//
// Package raft defines the membership encoding (codec.go). A snapshot is complete only once the reader has verified
// every part of it, including the footer.
package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"raftsman.dev/node/raft"
)

const (
	magic = "RAFTSNP\x03"
	// MaxChunk is the maximum chunk size in bytes.
	MaxChunk = 32 << 20
	maxMeta  = 1 << 20
	metaSize = 64
)

var (
	// ErrMalformed is returned if the stream is not a complete and undamaged snapshot.
	ErrMalformed = errors.New("snapshot is incomplete or damaged")
	// ErrInterrupted is returned if the stream ends early. The chunks read so far are valid, and another stream can
	// continue after them. Such an error also matches ErrMalformed.
	ErrInterrupted = errors.New("stream ended early")
)

// interrupted wraps a read error so that it matches ErrInterrupted and ErrMalformed.
func interrupted(err error) error { return errors.Join(err, ErrInterrupted, ErrMalformed) }

// ID identifies a snapshot. The sender generates it as 64 random bits. Zero means no snapshot.
type ID uint64

// String returns the ID as 16 hex digits.
func (i ID) String() string { return fmt.Sprintf("%016x", uint64(i)) }

// Meta describes a snapshot.
type Meta struct {
	ID       ID
	Cluster  raft.ClusterID
	Term     raft.Term     // the sender's term
	LogStart raft.LogStart // the last entry in the state, and the membership at that entry
	Bytes    uint64        // the state's estimated size on disk; tends to be too low rather than too high
}

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Writer writes a snapshot stream, either from the start or from where an earlier stream was interrupted.
type Writer struct {
	w    io.Writer
	sent HeldChunks // including the chunks that the receiver already held
}

// NewWriter writes the header for a stream that starts after the chunks that the receiver holds. Errors come from w.
func NewWriter(w io.Writer, m Meta, held HeldChunks) (*Writer, error) {
	fields := []uint64{
		uint64(m.Cluster),
		uint64(m.Term),
		uint64(m.LogStart.Position.Index),
		uint64(m.LogStart.Position.Term),
		uint64(m.LogStart.Config),
		uint64(m.ID),
		held.Chunks,
		m.Bytes,
	}
	var meta []byte
	for _, v := range fields {
		meta = binary.LittleEndian.AppendUint64(meta, v)
	}
	meta = m.LogStart.Membership.AppendTo(meta)

	head := binary.LittleEndian.AppendUint32([]byte(magic), uint32(len(meta)))
	head = binary.LittleEndian.AppendUint32(head, crc32.Checksum(meta, castagnoli()))
	if _, err := w.Write(append(head, meta...)); err != nil {
		return nil, fmt.Errorf("write snapshot header: %w", err)
	}
	return &Writer{w: w, sent: held}, nil
}

// Chunk writes one chunk of 1 to MaxChunk bytes. Any other size is an error.
func (w *Writer) Chunk(b []byte) error {
	if len(b) == 0 || len(b) > MaxChunk {
		return fmt.Errorf("snapshot chunk of %d bytes, the size must be from 1 to %d", len(b), MaxChunk)
	}

	sum := w.sent.chunkSum(b)
	head := binary.LittleEndian.AppendUint32(make([]byte, 0, 8), uint32(len(b)))
	if _, err := w.w.Write(binary.LittleEndian.AppendUint32(head, sum)); err != nil {
		return fmt.Errorf("write snapshot chunk %d: %w", w.sent.Chunks, err)
	}
	if _, err := w.w.Write(b); err != nil {
		return fmt.Errorf("write snapshot chunk %d: %w", w.sent.Chunks, err)
	}

	w.sent.add(sum)
	return nil
}

// Close writes the footer. Errors come from the underlying writer.
func (w *Writer) Close() error {
	b := binary.LittleEndian.AppendUint32(make([]byte, 4, 8), w.sent.footerSum())
	if _, err := w.w.Write(b); err != nil {
		return fmt.Errorf("write snapshot footer: %w", err)
	}
	return nil
}

// Reader reads a snapshot stream, either from the start or from where an earlier stream was interrupted.
type Reader struct {
	r    io.Reader
	meta Meta
	held HeldChunks
	buf  []byte
	done bool
}

// NewReader reads and verifies the header. held must be the value that this side sent with WriteHeldChunks. Errors
// match ErrMalformed, and also ErrInterrupted if the stream ends early.
func NewReader(r io.Reader, held HeldChunks) (*Reader, error) {
	var head [16]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, fmt.Errorf("snapshot header: %w", interrupted(err))
	}

	n := binary.LittleEndian.Uint32(head[8:])
	if string(head[:8]) != magic || n < metaSize || n > maxMeta {
		return nil, fmt.Errorf("snapshot header %x: %w", head, ErrMalformed)
	}

	out := &Reader{r: r}
	if err := out.fill(int(n)); err != nil {
		return nil, fmt.Errorf("snapshot metadata: %w", interrupted(err))
	}

	meta := out.buf
	if crc32.Checksum(meta, castagnoli()) != binary.LittleEndian.Uint32(head[12:]) {
		return nil, fmt.Errorf("checksum of the snapshot metadata does not match: %w", ErrMalformed)
	}

	membership, err := raft.DecodeMembership(meta[metaSize:])
	if err != nil {
		return nil, fmt.Errorf("snapshot metadata: %w", errors.Join(err, ErrMalformed))
	}

	// The offsets follow the order of the fields in NewWriter.
	u := func(at int) uint64 { return binary.LittleEndian.Uint64(meta[at:]) }
	out.meta = Meta{
		ID:      ID(u(40)),
		Cluster: raft.ClusterID(u(0)),
		Term:    raft.Term(u(8)),
		LogStart: raft.LogStart{
			Position:   raft.Position{Index: raft.Index(u(16)), Term: raft.Term(u(24))},
			Config:     raft.Index(u(32)),
			Membership: membership,
		},
		Bytes: u(56),
	}

	out.held.ID = out.meta.ID
	// A first chunk other than 0 means that the stream resumes. It must continue exactly where this side stopped.
	if first := u(48); first != 0 {
		if out.meta.ID != held.ID || first != held.Chunks {
			return nil, fmt.Errorf(
				"snapshot %v resumes at chunk %d, but this member holds %d chunks of snapshot %v: %w",
				out.meta.ID, first, held.Chunks, held.ID, ErrMalformed)
		}
		out.held = held
	}

	return out, nil
}

// HeldChunks returns the chunks received so far. If there are any right after NewReader, the stream resumes an
// interrupted transfer.
func (r *Reader) HeldChunks() HeldChunks { return r.held }

// Resumes reports whether the stream resumes an interrupted transfer. Call it right after NewReader. held is the log
// position of the snapshot in that transfer. If the stream resumes but specifies a different position, the error
// matches ErrMalformed.
func (r *Reader) Resumes(held raft.Position) (bool, error) {
	if r.held.Chunks == 0 {
		return false, nil
	}
	if at := r.meta.LogStart.Position; at != held {
		return false, fmt.Errorf("the snapshot at %v resumes as one at %v: %w", held, at, ErrMalformed)
	}
	return true, nil
}

// Meta returns the metadata from the header.
func (r *Reader) Meta() Meta { return r.meta }

// Next returns the next chunk, which is valid until the following call. It returns io.EOF only after it has verified
// the footer. Other errors are the same as for NewReader.
func (r *Reader) Next() ([]byte, error) {
	if r.done {
		return nil, io.EOF
	}

	var head [8]byte
	if _, err := io.ReadFull(r.r, head[:]); err != nil {
		return nil, fmt.Errorf("snapshot ends after %d chunks: %w", r.held.Chunks, interrupted(err))
	}

	n, sum := binary.LittleEndian.Uint32(head[:]), binary.LittleEndian.Uint32(head[4:])
	if n == 0 {
		if sum != r.held.footerSum() {
			return nil, fmt.Errorf("checksum of the snapshot footer does not match: %w", ErrMalformed)
		}
		r.done = true
		return nil, io.EOF
	}

	if n > MaxChunk {
		return nil, fmt.Errorf("snapshot chunk %d has a length of %d bytes, the maximum is %d: %w",
			r.held.Chunks, n, MaxChunk, ErrMalformed)
	}
	if err := r.fill(int(n)); err != nil {
		return nil, fmt.Errorf("snapshot ends within chunk %d: %w", r.held.Chunks, interrupted(err))
	}
	if r.held.chunkSum(r.buf) != sum {
		return nil, fmt.Errorf("checksum of snapshot chunk %d does not match: %w", r.held.Chunks, ErrMalformed)
	}

	r.held.add(sum)
	return r.buf, nil
}

// fill reads n bytes into r.buf. The buffer grows as data arrives, by 64 KiB at first and then by up to 1 MiB at a
// time, so that a corrupt length alone does not allocate much memory.
func (r *Reader) fill(n int) error {
	r.buf = r.buf[:0]
	for len(r.buf) < n {
		at := len(r.buf)
		r.buf = append(r.buf, make([]byte, min(n-at, max(16*at, 64<<10), 1<<20))...)
		if _, err := io.ReadFull(r.r, r.buf[at:]); err != nil {
			return err
		}
	}
	return nil
}
