package grpcmeter

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/mem"

	"raftsman.dev/node/server/admission"
)

const (
	// RequestOverhead is the memory of a stream, of its goroutine, and of a small request and response.
	RequestOverhead = 14 << 10
	// includedBytes of data are part of RequestOverhead. Large requests therefore cannot cause the cancellation of the
	// watches and lease renewals on their connection.
	includedBytes = 1 << 10
	// itemOverhead is the memory that keeps track of one frame or one header field.
	itemOverhead = 64
)

// Stream is the charge of one HTTP/2 stream, and the context of its request.
type Stream struct {
	context.Context
	cancel context.CancelFunc
	conn   *conn
	// The stream may be idle while its handler runs (exempt), unless messages wait for the client (unsent).
	exempt atomic.Bool
	unsent atomic.Int32

	// Under the lock of conn:
	overhead   int64 // charged until the stream ends
	bytes      int64 // of messages that no handler has taken over
	memory     int64 // that these bytes take
	idleChecks int
	ended      chan struct{} // nil unless the reader waits for the end
}

type streamKey struct{}

// Value implements context.Context.
func (s *Stream) Value(key any) any {
	if key == (streamKey{}) {
		return s
	}
	return s.Context.Value(key)
}

// AddUnsent adds to the number of messages that wait for the client. It does nothing for a nil stream.
func (s *Stream) AddUnsent(messages int32) {
	if s != nil {
		s.unsent.Add(messages)
	}
}

// open charges the stream whose headers were read last, and returns its context.
func (c *conn) open(ctx context.Context, overhead int64) (context.Context, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.account.Reserve(overhead); err != nil {
		return ctx, c.reject(err)
	}

	s := &Stream{conn: c, overhead: overhead}
	s.Context, s.cancel = context.WithCancel(ctx) // gRPC cancels ctx when the stream ends
	c.mu.streams[c.opening] = s
	if c.mu.check == nil {
		c.mu.check = time.AfterFunc(checkInterval, c.checkProgress)
	}
	return s, nil
}

// chargeOrCancel charges a DATA frame with the given bytes of messages. If there is no room, it cancels the stream and
// returns a channel that is closed when the stream has ended.
func (c *conn) chargeOrCancel(f frame, bytes int) (ended <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := c.mu.streams[f.stream]
	if s == nil || bytes <= 0 {
		return nil
	}

	memory := s.memory + frameMemory(f.length)
	if more := charge(memory) - charge(s.memory); more > 0 && c.account.Reserve(more) != nil {
		s.ended = make(chan struct{})
		s.cancel()
		_ = c.reject(admission.ErrFull) // only counts it: the status is Canceled
		return s.ended
	}

	s.bytes += int64(bytes)
	s.memory = memory
	if s.unsent.Load() == 0 { // a client that sends must also read
		s.idleChecks = 0
	}
	return nil
}

// frameMemory returns the memory that gRPC holds for a DATA frame. The sizes of its pooled buffers differ by a factor
// of four.
func frameMemory(length int) int64 {
	if !mem.IsBelowBufferPoolingThreshold(length) {
		length = min(4*length, maxFrameBytes)
	}
	return int64(length + itemOverhead)
}

// charge returns what is reserved for the memory of a stream's messages.
func charge(memory int64) int64 { return max(0, memory-includedBytes) }

// release ends the charge for bytes of messages, and for their share of the memory.
func (s *Stream) release(bytes int64) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()

	before := charge(s.memory)
	if bytes < s.bytes {
		s.memory -= s.memory * bytes / s.bytes
		s.bytes -= bytes
	} else {
		s.bytes, s.memory = 0, 0
	}

	if before > 0 {
		s.conn.account.Release(before - charge(s.memory))
	}
}

// endLocked ends all charges of a stream, if it is open.
func (c *conn) endLocked(id uint32) {
	s := c.mu.streams[id]
	if s == nil {
		return
	}
	delete(c.mu.streams, id)
	c.account.Release(s.overhead + charge(s.memory))
	s.bytes, s.memory = 0, 0
	if s.ended != nil {
		close(s.ended)
	}
}
