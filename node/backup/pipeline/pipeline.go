// Package pipeline runs the stages of a byte stream on separate goroutines. Snapshots, backups and restores read, hash,
// compress and write gigabytes of data. Run sequentially, they would take the sum of the times of all stages.
//
// io.Pipe does not overlap the stages, because its writer blocks until the reader has consumed the bytes. With this
// package, the producer fills the next chunks while the consumer processes the current chunk.
package pipeline

import (
	"io"
	"sync"
)

const (
	// chunkBytes is the size of a chunk. Hashing a chunk takes far longer than waking a goroutine.
	chunkBytes = 256 << 10
	// maxChunks is the number of chunks per stream: one for the producer, one for the consumer, and one to absorb
	// differences in their speed.
	maxChunks = 3
)

// Reader is the output of a stage that runs on another goroutine. It holds at most 768 KiB, and must be closed. It is
// not safe for concurrent use, except that Close may interrupt a Read, as an HTTP client does with a request body.
type Reader struct {
	// filled carries chunks to the consumer, and empty carries them back. Both have room for all chunks, so a send
	// never blocks.
	filled chan []byte
	empty  chan []byte
	// err is the producer's result. It is set before filled is closed.
	err error

	stop     func()
	stopped  chan struct{}
	producer sync.WaitGroup

	// chunk is the chunk that is being consumed, and unread is its remainder.
	chunk  []byte
	unread []byte
}

// Start calls produce on a new goroutine, and returns a reader for the bytes that it writes. The bytes become readable
// when a chunk is full or produce has returned. After the last byte, the reader returns the error from produce, or
// io.EOF if there was no error.
func Start(produce func(io.Writer) error) *Reader {
	r := &Reader{
		filled:  make(chan []byte, maxChunks),
		empty:   make(chan []byte, maxChunks),
		stopped: make(chan struct{}),
	}
	r.stop = sync.OnceFunc(func() { close(r.stopped) })
	for range maxChunks {
		r.empty <- nil // a chunk is allocated on first use, because most streams are short
	}

	r.producer.Go(func() {
		w := &writer{reader: r}
		r.err = produce(w)
		w.flush()
		close(r.filled)
	})
	return r
}

// ReadAhead reads stream on a new goroutine. After Close has returned, stream is no longer read.
func ReadAhead(stream io.Reader) *Reader {
	return Start(func(out io.Writer) error {
		_, err := io.Copy(out, stream)
		return err
	})
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	if !r.awaitBytes() {
		if r.err != nil {
			return 0, r.err
		}
		return 0, io.EOF
	}

	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// WriteTo implements io.WriterTo. It passes whole chunks to out, without copying them.
func (r *Reader) WriteTo(out io.Writer) (total int64, _ error) {
	for r.awaitBytes() {
		n, err := out.Write(r.unread)
		r.unread = r.unread[n:]
		total += int64(n)
		if err != nil {
			return total, err
		}
	}
	return total, r.err
}

// awaitBytes waits until there are unread bytes. It returns false at the end of the stream.
func (r *Reader) awaitBytes() bool {
	if len(r.unread) > 0 {
		return true
	}

	if r.chunk != nil {
		r.empty <- r.chunk[:0]
	}
	r.chunk = <-r.filled
	r.unread = r.chunk
	return r.chunk != nil
}

// Close makes the producer's writes fail with io.ErrClosedPipe, and waits until the producer has returned. If the
// producer may be blocked on its own input, the caller must interrupt that input first. Close always returns nil.
func (r *Reader) Close() error {
	r.stop()
	r.producer.Wait()
	return nil
}

// writer is the producer's end of a Reader.
type writer struct {
	reader *Reader
	chunk  []byte // the chunk that is being filled, or nil
}

func (w *writer) Write(p []byte) (total int, _ error) {
	for total < len(p) {
		free, err := w.awaitRoom()
		if err != nil {
			return total, err
		}

		n := copy(free, p[total:])
		w.advance(n)
		total += n
	}
	return total, nil
}

// ReadFrom reads directly into the chunks, which saves io.Copy a buffer and a copy.
func (w *writer) ReadFrom(in io.Reader) (total int64, _ error) {
	for {
		free, err := w.awaitRoom()
		if err != nil {
			return total, err
		}

		n, err := in.Read(free)
		w.advance(n)
		total += int64(n)

		switch {
		case err == io.EOF: //nolint:errorlint // an error that wraps io.EOF is a failure, as in io.Copy
			return total, nil
		case err != nil:
			return total, err
		}
	}
}

// awaitRoom waits until a chunk has free space, and returns that space.
func (w *writer) awaitRoom() ([]byte, error) {
	if w.chunk == nil {
		select {
		case w.chunk = <-w.reader.empty:
		case <-w.reader.stopped:
		}
	}

	select {
	case <-w.reader.stopped:
		return nil, io.ErrClosedPipe
	default:
	}

	if w.chunk == nil {
		w.chunk = make([]byte, 0, chunkBytes)
	}
	return w.chunk[len(w.chunk):chunkBytes], nil
}

// advance records that n more bytes of the chunk are filled, and passes the chunk on if it is full.
func (w *writer) advance(n int) {
	w.chunk = w.chunk[:len(w.chunk)+n]
	if len(w.chunk) == chunkBytes {
		w.flush()
	}
}

func (w *writer) flush() {
	if len(w.chunk) > 0 {
		w.reader.filled <- w.chunk
		w.chunk = nil
	}
}
