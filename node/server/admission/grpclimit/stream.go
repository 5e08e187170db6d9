package grpclimit

import (
	"context"
	"time"
)

const (
	// requestOverhead is the memory of a stream, of its goroutine, and of a small request and response.
	requestOverhead = 14 << 10
	// streamOverhead is the memory of the second goroutine of a streaming method.
	streamOverhead = 16 << 10
	// includedBytes of data are part of requestOverhead. Large requests therefore cannot cause the reset of the
	// watches and lease renewals on their connection.
	includedBytes = 1 << 10
	// itemOverhead is the memory that keeps track of one frame or one header field.
	itemOverhead = 64
)

// stream is the charge of one HTTP/2 stream, from its headers until the server sends its status or either side resets
// it. It is also the context of its request.
type stream struct {
	context.Context
	cancel context.CancelFunc
	conn   *conn
	id     uint32
	begun  chan struct{} // closed at the first DATA frame of a unary request; nil if none is expected

	// Under the lock of conn:
	overhead int64 // charged until the stream ends
	prepaid  int64 // the memory of frames that overhead includes
	bytes    int64 // that have arrived, of messages that the handler has not finished with
	memory   int64 // that the frames of these bytes take
	unsent   []unsentMessage

	hasData    bool
	incomplete bool      // a unary request is still arriving
	progress   time.Time // when the client last sent or read, or began to be waited for
	abandoned  bool      // either side has reset the stream
	refused    error
	ended      chan struct{} // nil unless the reader waits for the end
}

type unsentMessage struct {
	bytes    int // that are not written yet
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

// open charges the stream whose headers were read last.
func (c *conn) open(ctx context.Context, overhead int64, unary bool) (*stream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.account.Reserve(overhead); err != nil {
		return nil, err
	}

	s := &stream{conn: c, id: c.opening.stream, overhead: overhead, prepaid: includedBytes}
	s.Context, s.cancel = context.WithCancel(ctx) // gRPC cancels ctx when the stream ends
	if unary && c.opening.flags&flagEndStream == 0 {
		s.begun = make(chan struct{})
		s.incomplete = true
		s.progress = time.Now()
	}
	c.mu.streams[s.id] = s
	return s, nil
}

// awaitRequest waits until the size of a unary request is known, and returns the error of its reservation. Once a
// handler reads, gRPC lets it return no error of its own. It does nothing for a nil stream.
func (s *stream) awaitRequest() error {
	if s == nil || s.begun == nil {
		return nil
	}

	select {
	case <-s.begun:
		return s.refused
	case <-s.Done():
		return s.Err()
	}
}

// charge charges a DATA frame with the given bytes of messages, or resets its stream.
//
// The first frame of a unary request reserves all of the announced message, so requests cannot fill the memory with
// their first halves. If that fails, the handler refuses the request, and the returned channel is closed afterwards.
func (c *conn) charge(f frame, bytes int, announced int64) (ended <-chan struct{}) {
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

	if !s.hasData && s.begun != nil {
		s.hasData = true
		s.refused = s.prepayLocked(announced)
		close(s.begun)
		if s.refused != nil {
			s.ended = make(chan struct{})
			return s.ended
		}
	}
	if bytes <= 0 {
		return nil
	}

	memory := s.memory + int64(f.length+itemOverhead)
	if more := s.chargeFor(memory) - s.chargeFor(s.memory); more > 0 && c.account.Reserve(more) != nil {
		s.abandoned = true
		c.inserted = appendStreamError(nil, s.id)
		return nil
	}
	s.bytes += int64(bytes)
	s.memory = memory
	return nil
}

// prepayLocked reserves the memory of a message and of its frames.
func (s *stream) prepayLocked(size int64) error {
	if size > int64(s.conn.maxMessageBytes) {
		return nil // gRPC refuses it
	}
	if err := s.conn.account.CheckRequest(size); err != nil {
		return err
	}

	frames := 4 * (size/maxFrameBytes + 1) // flow control makes clients split some
	more := s.chargeFor(prefixBytes + size + frames*itemOverhead)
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

// chargeFor returns what is reserved for the memory of frames, besides the overhead.
func (s *stream) chargeFor(memory int64) int64 { return max(0, memory-s.prepaid) }

// releaseArrived ends the charge for bytes of messages, and for their share of the frames. It does nothing for a nil
// stream.
func (s *stream) releaseArrived(bytes int64) {
	if s == nil {
		return
	}

	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()

	before := s.chargeFor(s.memory)
	if bytes < s.bytes {
		s.memory -= s.memory * bytes / s.bytes
		s.bytes -= bytes
	} else {
		s.bytes, s.memory = 0, 0
	}
	s.conn.account.Release(before - s.chargeFor(s.memory))
}

// addUnsent takes over the reservation of a message until its last byte is written.
func (s *stream) addUnsent(size int, reserved int64) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()

	if s.conn.mu.streams[s.id] == nil { // gRPC discards the message
		s.conn.account.Release(reserved)
		return
	}
	if len(s.unsent) == 0 {
		s.progress = time.Now()
	}
	s.unsent = append(s.unsent, unsentMessage{bytes: prefixBytes + size, reserved: reserved})
}

// sentLocked counts written bytes of messages.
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

// heldLocked returns all that the stream has reserved.
func (s *stream) heldLocked() int64 {
	held := s.overhead + s.chargeFor(s.memory)
	for _, m := range s.unsent {
		held += m.reserved
	}
	return held
}

// reset makes gRPC reset the stream and discard its messages. If an earlier reset has not ended the stream, the client
// does not read the connection at all, which is then closed.
func (s *stream) reset() {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.mu.streams[s.id] == nil:
	case s.abandoned:
		c.account.Close()
		go c.account.Disconnect() // it takes the lock
	default:
		s.abandoned = true
		s.progress = time.Now()
		c.mu.resets = appendStreamError(c.mu.resets, s.id)
		c.mu.woken = true
		_ = c.SetReadDeadline(time.Now()) // it fails only on a closed connection
	}
}

// endLocked ends all charges of a stream, if it is open.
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
