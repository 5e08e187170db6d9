package grpclimit

import (
	"context"
	"encoding/binary"
	"time"

	"google.golang.org/grpc/metadata"
)

const (
	// requestOverhead is charged for every stream. It covers the goroutine's stack of 16 KiB (see growStack), and about
	// 5 KiB for the stream and a small request and response.
	requestOverhead = 21 << 10
	// streamOverhead is charged in addition for a streaming RPC, which has a second goroutine.
	streamOverhead = 9 << 10
	// includedBytes is how much incoming data requestOverhead covers. Small messages therefore need no further memory,
	// so large requests cannot cause watches and lease renewals on the same connection to be reset.
	includedBytes = 1 << 10
	// itemOverhead is the bookkeeping memory for one frame or one header field.
	itemOverhead = 64
)

// grpc-go has no limit on the memory of its streams. conn therefore sits between the client and gRPC, inspects the
// HTTP/2 frames, and charges their memory to the connection's account. "The reader" is the gRPC goroutine that reads
// from conn.
//
// gRPC has no call that resets a stream. conn instead injects a faulty frame into the data that the reader gets
// (appendStreamError), to which gRPC reacts by resetting that stream.

// stream tracks the memory that is charged for one HTTP/2 stream. It exists from the stream's headers until the server
// sends the status or either side resets the stream. It is also the request's context.
//
// The charge has three parts:
//
//	overhead   a fixed amount, which includes an allowance for incoming frames (prepaid)
//	excess     the memory of the incoming frames beyond that allowance, until the handler has finished with them
//	unsent     the outgoing messages, until they are written
//
// For example, a watch starts with an allowance of 1 KiB, so frames of 3 KiB have an excess of 2 KiB. A unary request
// instead raises its allowance after its prefix, to cover the whole message, and so normally has no excess.
type stream struct {
	context.Context
	cancel context.CancelFunc
	conn   *conn
	id     uint32
	header metadata.MD
	begun  chan struct{} // closed once the size of a unary request is known; nil if no DATA frame is expected

	// These fields are guarded by conn.mu.
	overhead int64 // bytes charged until the stream ends
	prepaid  int64 // frame memory that overhead already covers
	bytes    int64 // received message bytes that the handler has not finished with
	memory   int64 // memory of the frames that contain those bytes
	unsent   []unsentMessage

	// prefix collects the gRPC prefix of a unary request, because flow control may split even those few bytes.
	prefix       [prefixBytes]byte
	prefixFilled int

	hasSize    bool
	incomplete bool      // a unary request is still arriving
	progress   time.Time // when the client last sent or read data, or the server started waiting for it
	abandoned  bool      // either side has reset the stream
	// rejection is the reason why a unary request got no memory. It is set before begun is closed.
	rejection error
	ended     chan struct{} // closed when the stream ends; nil unless the reader is waiting for that
}

type unsentMessage struct {
	bytes    int // bytes that have not been written yet
	reserved int64
}

type streamKey struct{}

// Value implements context.Context.
func (s *stream) Value(key any) any {
	if key == (streamKey{}) {
		return s
	}
	return s.Context.Value(key)
}

// open creates and charges the stream whose HEADERS frame was read last.
func (c *conn) open(ctx context.Context, header metadata.MD, overhead int64, unary bool) (*stream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.account.Reserve(overhead); err != nil {
		return nil, err
	}

	s := &stream{
		conn:     c,
		id:       c.opening.stream,
		header:   header,
		overhead: overhead,
		prepaid:  includedBytes,
	}
	s.Context, s.cancel = context.WithCancel(ctx) // gRPC cancels ctx when the stream ends
	if unary && c.opening.flags&flagEndStream == 0 {
		s.begun = make(chan struct{})
		s.incomplete = true
		s.progress = time.Now()
	}
	c.mu.streams[s.id] = s
	return s, nil
}

// awaitRequest waits until the size of a unary request is known, and returns an error if no memory could be reserved
// for it. This must happen before the handler reads the request, because after that gRPC does not let the handler
// return its own error. It does nothing if s is nil.
func (s *stream) awaitRequest() error {
	if s == nil || s.begun == nil {
		return nil
	}

	select {
	case <-s.begun:
		return s.rejection
	case <-s.Done():
		return s.Err()
	}
}

// noteComplete records that the request of a unary call has arrived, so that a client that does not half-close the
// stream is not taken for stalled. It does nothing if s is nil.
func (s *stream) noteComplete() {
	if s == nil {
		return
	}

	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.incomplete = false
}

// charge charges a DATA frame that contains the given number of message bytes. start holds the first of them.
// The reader calls charge before gRPC sees the frame.
//
// A lack of memory is handled in two ways:
//
//   - At the frame that completes the prefix of a unary request, the handler can still return a proper error (see
//     awaitRequest). charge returns a channel on which the reader waits until the stream has ended.
//   - At any other frame, charge resets the stream.
//
// Except in the first case, the result is nil.
func (c *conn) charge(f frame, bytes int, start []byte) (ended <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := c.mu.streams[f.stream]
	if s == nil || s.abandoned {
		return nil
	}

	s.incomplete = s.incomplete && f.flags&flagEndStream == 0
	if s.incomplete && bytes > 0 {
		s.progress = time.Now()
	}

	// Reserve memory for a whole unary request at once. Otherwise half-received requests could fill the memory, and
	// none of them could be completed.
	s.prefixFilled += copy(s.prefix[s.prefixFilled:], start)
	if s.begun != nil && !s.hasSize && (s.prefixFilled == prefixBytes || f.flags&flagEndStream != 0) {
		s.hasSize = true
		s.rejection = s.prepayLocked(int64(binary.BigEndian.Uint32(s.prefix[1:])))
		close(s.begun)
		if s.rejection != nil {
			s.ended = make(chan struct{})
			return s.ended
		}
	}
	if bytes <= 0 {
		return nil
	}

	memory := s.memory + int64(f.length+itemOverhead)
	more := s.excessOf(memory) - s.excessOf(s.memory)
	if more > 0 && c.account.Reserve(more) != nil {
		s.abandoned = true
		c.injected = appendStreamError(nil, s.id) // this is the reader, so unlike reset it needs no wake-up
		return nil
	}
	s.bytes += int64(bytes)
	s.memory = memory
	return nil
}

// prepayLocked raises the allowance so that it covers a message of the given size and its frames.
func (s *stream) prepayLocked(size int64) error {
	if size > int64(s.conn.maxMessageBytes) {
		return nil // gRPC itself rejects the message
	}
	if err := s.conn.account.CheckRequest(size); err != nil {
		return err
	}

	frames := 4 * (size/maxFrameBytes + 1) // with a margin, because flow control makes clients split frames
	more := s.excessOf(prefixBytes + size + frames*itemOverhead)
	if more == 0 {
		return nil
	}
	if err := s.conn.account.Reserve(more); err != nil {
		return err
	}
	s.overhead += more
	s.prepaid += more
	return nil
}

// excessOf returns the part of the given frame memory that the allowance does not cover.
func (s *stream) excessOf(memory int64) int64 { return max(0, memory-s.prepaid) }

// releaseArrived records that the handler has finished with the given number of received message bytes. Frames are not
// tracked individually, so a quarter of the bytes releases a quarter of the frame memory. It does nothing if s is nil.
func (s *stream) releaseArrived(bytes int64) {
	if s == nil {
		return
	}

	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()

	before := s.excessOf(s.memory)
	if bytes < s.bytes {
		s.memory -= s.memory * bytes / s.bytes
		s.bytes -= bytes
	} else {
		s.bytes, s.memory = 0, 0
	}
	s.conn.account.Release(before - s.excessOf(s.memory))
}

// addUnsent takes ownership of the memory that was reserved for an outgoing message. The memory is released when the
// message's last byte is written.
func (s *stream) addUnsent(size int, reserved int64) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()

	if s.conn.mu.streams[s.id] == nil { // the stream has ended, so gRPC discards the message
		s.conn.account.Release(reserved)
		return
	}
	if len(s.unsent) == 0 {
		s.progress = time.Now()
	}
	s.unsent = append(s.unsent, unsentMessage{bytes: prefixBytes + size, reserved: reserved})
}

// sentLocked records that the given number of message bytes were written, and releases the completed messages.
func (s *stream) sentLocked(bytes int) {
	for len(s.unsent) > 0 && s.unsent[0].bytes <= bytes {
		bytes -= s.unsent[0].bytes
		s.conn.account.Release(s.unsent[0].reserved)
		s.unsent = s.unsent[1:]
	}
	if len(s.unsent) > 0 {
		s.unsent[0].bytes -= bytes
		s.progress = time.Now()
	}
}

// heldLocked returns the total memory that is charged for the stream.
func (s *stream) heldLocked() int64 {
	held := s.overhead + s.excessOf(s.memory)
	for _, m := range s.unsent {
		held += m.reserved
	}
	return held
}

// reset makes gRPC reset the stream and discard its messages. If an earlier reset has not ended the stream, the client
// is not reading from the connection at all, so reset closes the connection.
func (s *stream) reset() {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()

	// If the stream has already ended, there is nothing to do.
	switch {
	case c.mu.streams[s.id] == nil:
	case s.abandoned:
		c.account.Close()
		go c.account.Disconnect() // Disconnect takes c.mu
	default:
		s.abandoned = true
		s.progress = time.Now()
		// The reader is probably blocked on the client. Queue the frame for it, and interrupt its read. woken tells the
		// reader that this timeout is not an error.
		c.mu.resets = appendStreamError(c.mu.resets, s.id)
		c.mu.woken = true
		_ = c.SetReadDeadline(time.Now()) // wakes the reader; fails only on a closed connection
	}
}

// endLocked releases all memory of the stream with the given ID, if that stream is open.
func (c *conn) endLocked(id uint32) {
	s := c.mu.streams[id]
	if s == nil {
		return
	}

	delete(c.mu.streams, id)
	c.account.Release(s.heldLocked())
	s.bytes, s.memory = 0, 0
	s.unsent = nil
	if s.ended != nil {
		close(s.ended)
	}
}
