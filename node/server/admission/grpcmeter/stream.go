package grpcmeter

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/mem"
)

const (
	// streamOverhead is the memory of a stream and of the goroutine that waits for its request.
	streamOverhead = 6 << 10
	// includedBytes of data are part of streamOverhead. Large requests therefore cannot cause the cancellation of the
	// watches and lease renewals on their connection.
	includedBytes = 1 << 10
	// itemOverhead is the memory that keeps track of one frame or one header field.
	itemOverhead = 64

	allBytes = math.MaxInt64
)

// stream is the charge of one HTTP/2 stream, and the context of its request.
type stream struct {
	context.Context
	cancel context.CancelFunc
	conn   *conn
	// exempt says that the stream may be idle: its handler runs, or it is not a unary request.
	exempt atomic.Bool

	// Under the lock of conn:
	overhead   int64 // charged until the stream ends
	bytes      int64 // of messages that no handler has taken over
	memory     int64 // that these bytes take
	idleChecks int
	ended      chan struct{} // nil unless the reader waits for the end
}

type streamKey struct{}

// Value implements context.Context.
func (s *stream) Value(key any) any {
	if key == (streamKey{}) {
		return s
	}
	return s.Context.Value(key)
}

// open charges the stream whose headers were read last, and returns its context.
func (c *conn) open(ctx context.Context, overhead int64) (context.Context, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.account.Reserve(overhead) != nil {
		return ctx, rpctypes.ErrGRPCRequestTooManyRequests
	}

	s := &stream{conn: c, overhead: overhead}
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
		return s.ended
	}

	s.bytes += int64(bytes)
	s.memory = memory
	s.idleChecks = 0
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
func (s *stream) release(bytes int64) {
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
