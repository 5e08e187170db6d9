package wire

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"raftsman.dev/node/store/kv"
)

// An encoded response is a list of chunks. Everything small is copied into buffers, whereas a large value is a chunk by
// itself, which the response shares with the store's result, the range cache or the queues of watchers:
//
//	[header, count, pair a, pair b without its value] [value of b] [pair c, pair d]
//
// A shared value is charged like a copied one, because the response keeps it alive even after its owner has dropped it.

const (
	// bufferBytes is the maximum size of a buffer. With one buffer for a whole response, the result and its encoding
	// would be in memory at the same time.
	bufferBytes = 256 << 10
	// sharedValueBytes is the size from which a value is not copied. A smaller value is copied faster than gRPC handles
	// two more chunks.
	sharedValueBytes = 1 << 10
	// sharedValueOverhead is the bookkeeping memory for these two chunks.
	sharedValueOverhead = 80
)

// sharedValues counts the values of a response that are not copied.
type sharedValues struct {
	count    int
	bytes    int // their total size
	overhead int // the memory that they take beyond their size
}

// add counts a value if it is large enough to be shared. attachedBytes is other memory that the value keeps alive.
func (s *sharedValues) add(valueBytes, attachedBytes int) {
	if valueBytes >= sharedValueBytes {
		s.count++
		s.bytes += valueBytes
		s.overhead += sharedValueOverhead + attachedBytes
	}
}

// chunkWriter writes an encoding of known size into a list of chunks.
type chunkWriter struct {
	chunks mem.BufferSlice
	buffer []byte // the chunk that is being written; its capacity is the rest of the current buffer
	left   int    // bytes to be copied that are not yet in chunks
}

// newChunkWriter returns a writer for an encoding of at most size bytes, including the shared values.
func newChunkWriter(size int, shared sharedValues) chunkWriter {
	left := size - shared.bytes
	return chunkWriter{left: left, chunks: make(mem.BufferSlice, 0, 2*shared.count+left/bufferBytes+1)}
}

func (w *chunkWriter) addPair(field protowire.Number, v *kv.KeyValue) {
	if len(v.Value) < sharedValueBytes {
		w.makeRoom(versionOverhead + len(v.Key) + len(v.Value))
		w.buffer = appendVersion(w.buffer, field, v)
		return
	}

	w.makeRoom(versionOverhead + len(v.Key))
	w.buffer = appendVersionHead(w.buffer, field, v)
	w.endChunk()
	w.chunks = append(w.chunks, mem.SliceBuffer(v.Value))
}

// makeRoom ensures that the buffer has room for the given number of bytes, or else for all bytes that are left. The
// unused end of the previous buffer is not charged. It is at most 4 % of the buffer, because keys are limited to 8 KiB.
func (w *chunkWriter) makeRoom(bytes int) {
	if min(len(w.buffer)+bytes, w.left) <= cap(w.buffer) {
		return
	}

	w.endChunk()
	w.buffer = make([]byte, 0, min(max(bytes, bufferBytes), w.left))
}

// endChunk appends the written bytes to the chunks. The next chunk continues in the same buffer.
func (w *chunkWriter) endChunk() {
	if n := len(w.buffer); n > 0 {
		w.chunks = append(w.chunks, mem.SliceBuffer(w.buffer))
		w.buffer = w.buffer[n:]
		w.left -= n
	}
}
