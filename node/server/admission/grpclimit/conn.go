package grpclimit

import (
	"bufio"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/server/admission"
)

// readBufferBytes is the size of the read buffer, which replaces gRPC's own buffer. Larger reads bypass it.
const readBufferBytes = 8 << 10

var errNotReading = errors.New("the client exceeds its share of memory and does not read")

// conn limits the memory that a client can make gRPC use. It sits between gRPC and the client's decrypted HTTP/2
// connection, and parses the frame headers in both directions. It charges incoming DATA frames to the connection's
// memory account before gRPC buffers them, and releases the memory of responses as their frames are written.
//
// To reset a stream, conn injects an invalid frame into the bytes that gRPC reads (see appendStreamError). The reader
// may be blocked at that time, so stream.reset wakes it by setting the read deadline.
//
// A stream's memory is always released by endLocked, which is reached in one of four ways:
//
//	the call completes                 the server writes the status (sentLocked)
//	the client resets the stream       abandon, as soon as gRPC can discard the unsent messages
//	the member needs the memory back   stream.reset makes gRPC write a reset frame (sentLocked)
//	the connection closes              cancelStreams
//
// gRPC reads from the connection on one goroutine (the reader), and writes to it on another (the writer).
type conn struct {
	net.Conn
	account         *admission.Account
	maxMessageBytes int
	// writing is true while gRPC's writer is inside Write, where a client that does not read blocks it.
	writing atomic.Bool

	// These fields are used only by the reading goroutine.
	in           *bufio.Reader
	floodLimiter admission.FloodLimiter // slows down a client that sends a flood of small frames
	injected     []byte                 // injected frames, which gRPC reads before the client's next frame
	unread       int                    // bytes that remain before the client's next frame header
	opening      frame                  // the client's last HEADERS frame, from which open takes the stream ID
	inHeaders    bool                   // a CONTINUATION frame must follow, so nothing may be injected

	mu struct {
		sync.Mutex
		out     scanner
		streams map[uint32]*stream
		resets  []byte // frames that are waiting to be injected
		woken   bool   // stream.reset has set the read deadline to wake the reader
	}
}

func newConn(inner net.Conn, account *admission.Account, maxMessageBytes int) *conn {
	c := &conn{
		Conn:            inner,
		account:         account,
		maxMessageBytes: maxMessageBytes,
		in:              bufio.NewReaderSize(inner, readBufferBytes),
		unread:          prefaceBytes,
	}
	c.mu.streams = map[uint32]*stream{}
	account.SetStreams(admission.Streams{Cancel: c.cancelStreams, Stalled: c.stalledStreams})
	return c
}

// cancelStreams cancels the handlers of all streams, and releases the streams' memory.
func (c *conn) cancelStreams() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.mu.streams {
		s.cancel()
		c.endLocked(s.id)
	}
}

// stalledStreams returns the streams that have a half-received request or unsent responses, and have made no progress
// since before.
func (c *conn) stalledStreams(before time.Time) (all []admission.StalledStream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.mu.streams {
		if (s.incomplete || len(s.unsent) > 0) && s.progress.Before(before) {
			all = append(all, admission.StalledStream{Account: c.account, Bytes: s.heldLocked(), End: s.reset})
		}
	}
	return all
}

// localAddr is an address that points back to its connection, so that a stream can find its conn. The addresses are the
// only information about a connection that gRPC exposes.
type localAddr struct {
	net.Addr
	conn *conn
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

// Read implements net.Conn. It never reads past the end of a frame, so gRPC has handled each frame before conn examines
// the next. An iteration at a frame boundary returns no bytes. It only fills c.injected or sets c.unread for the next
// iteration.
func (c *conn) Read(b []byte) (n int, err error) {
	for n == 0 && err == nil && len(b) > 0 {
		switch {
		case len(c.injected) > 0:
			n = copy(b, c.injected)
			c.injected = c.injected[n:]
		case c.unread > 0:
			n, err = c.in.Read(b[:min(len(b), c.unread)])
			c.unread -= n
		default: // at a frame boundary, where pending resets go before the client's next frame
			if injected := c.injectResets(); !injected {
				err = c.nextFrame()
			}
		}

		// A timeout that stream.reset has caused only wakes this loop, and must not reach gRPC.
		if err != nil && os.IsTimeout(err) && c.wasWoken() {
			err = nil
		}
	}
	return n, err
}

// injectResets moves the pending reset frames to c.injected, and reports whether there were any.
func (c *conn) injectResets() bool {
	if c.inHeaders {
		return false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.injected, c.mu.resets = c.mu.resets, nil
	return len(c.injected) > 0
}

// wasWoken reports whether a read timeout was caused by stream.reset, and if so clears the read deadline.
func (c *conn) wasWoken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	woken := c.mu.woken
	c.mu.woken = false
	return woken && c.SetReadDeadline(time.Time{}) == nil
}

// nextFrame peeks at the client's next frame and updates the charges. After a read error it has consumed and charged
// nothing, so it can be called again.
func (c *conn) nextFrame() error {
	header, err := c.in.Peek(headerBytes)
	if err != nil {
		return err
	}

	c.floodLimiter.Step(c.account)
	f := parseFrame(header)
	switch f.kind {
	case frameHeaders:
		c.opening = f
	case frameReset:
		c.abandon(f.stream)
	case frameData:
		if err := c.receiveData(f); err != nil {
			return err
		}
	}

	c.unread = headerBytes + f.length
	c.inHeaders = (f.kind == frameHeaders || f.kind == frameContinuation) && f.flags&flagEndHeaders == 0
	return nil
}

// receiveData charges a DATA frame before gRPC buffers it.
//
// If the frame starts a unary request for which there is no memory, gRPC must not buffer the frame. gRPC discards the
// frames of a stream that has ended, so receiveData holds the frame back until then:
//
//	reader    charge rejects the request, and wakes the handler. receiveData waits.
//	handler   returns the error from stream.awaitRequest.
//	writer    writes that error as the status, which ends the stream.
//	reader    passes the frame to gRPC, which discards it.
//
// The connection's other streams receive nothing in the meantime. The wait is short unless the writer is blocked
// because the client does not read. receiveData then returns errNotReading, and gRPC closes the connection.
func (c *conn) receiveData(f frame) error {
	// The payload starts with the padding length (1 byte, only if the frame is padded). At the start of a message, the
	// gRPC prefix follows: a compression flag (1 byte) and the message length (4 bytes).
	start, err := c.in.Peek(headerBytes + min(f.length, 1+prefixBytes))
	if err != nil {
		return err
	}

	start = start[headerBytes:]
	bytes := f.length
	if f.flags&flagPadded != 0 && bytes > 0 {
		bytes -= 1 + int(start[0]) // negative if the padding is invalid; charge treats that like an empty frame
		start = start[1:]
	}

	// charge returns nil if it accepts the frame. If it rejects the request, it returns a channel that is closed when
	// the stream has ended.
	ended := c.charge(f, bytes, start[:max(0, min(bytes, len(start)))])
	if ended == nil {
		return nil
	}

	select {
	case <-ended:
		return nil
	case <-time.After(admission.ResponseTimeout):
		return errNotReading
	}
}

// abandon ends a stream that the client has reset. If gRPC's writer goroutine is blocked on the client, the stream's
// unsent messages stay charged for now, because only that goroutine discards them.
func (c *conn) abandon(id uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s := c.mu.streams[id]; s != nil && !s.abandoned {
		s.abandoned = true
		s.progress = time.Now()
		c.endWhenIdleLocked(s)
	}
}

// endWhenIdleLocked releases the stream's memory as soon as it has no unsent messages or the writer is not blocked. It
// checks several times per RequestTimeout, so that a request that waits for this memory can still get it in time.
func (c *conn) endWhenIdleLocked(s *stream) {
	if len(s.unsent) == 0 || !c.writing.Load() {
		c.endLocked(s.id)
		return
	}

	time.AfterFunc(admission.RequestTimeout/4, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.endWhenIdleLocked(s)
	})
}

// Write implements net.Conn. It releases the memory of the messages and streams that b completes.
func (c *conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.mu.out.scan(b, c.sentLocked)
	c.mu.Unlock()

	c.writing.Store(true)
	defer c.writing.Store(false)
	return c.Conn.Write(b)
}

// sentLocked handles a frame that the server sends. A reset or the trailers end the stream, and a DATA frame may
// complete messages.
func (c *conn) sentLocked(f frame) {
	switch {
	case f.kind == frameReset, f.kind == frameHeaders && f.flags&flagEndStream != 0:
		c.endLocked(f.stream)
	case f.kind == frameData:
		if s := c.mu.streams[f.stream]; s != nil {
			s.sentLocked(f.length)
		}
	}
}

// Close closes the connection and releases all of its memory.
func (c *conn) Close() error {
	c.account.Close() // from now on, no new stream can be opened
	defer c.cancelStreams()
	return c.Conn.Close()
}
