package grpclimit

import (
	"bufio"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/server/admission"
)

// readBufferBytes is the size of the buffer that replaces gRPC's own. Larger reads bypass it.
const readBufferBytes = 8 << 10

var errNotReading = errors.New("the client exceeds its share of memory and does not read")

// conn is a client's HTTP/2 connection. gRPC reads it on one goroutine and writes it on another.
type conn struct {
	net.Conn
	account         *admission.Account
	maxMessageBytes int
	writing         atomic.Bool

	// Only the reader uses these.
	in        *bufio.Reader
	burst     admission.Burst
	inserted  []byte // frames that gRPC reads before the rest of the client's
	unread    int    // bytes before the next frame from the client
	opening   frame  // the last HEADERS frame from the client
	inHeaders bool   // a CONTINUATION frame must follow

	mu struct {
		sync.Mutex
		out     scanner
		streams map[uint32]*stream
		resets  []byte // frames that are to be inserted
		woken   bool   // the read deadline has passed, so that the reader finds the resets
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

func (c *conn) cancelStreams() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.mu.streams {
		s.cancel()
		c.endLocked(s.id)
	}
}

func (c *conn) stalledStreams(before time.Time) (all []admission.Stall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.mu.streams {
		if (s.incomplete || len(s.unsent) > 0) && s.progress.Before(before) {
			all = append(all, admission.Stall{Account: c.account, Bytes: s.heldLocked(), End: s.reset})
		}
	}
	return all
}

// localAddr leads from a stream to its connection. The addresses are all that gRPC passes on about a connection.
type localAddr struct {
	net.Addr
	conn *conn
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

// Read never continues beyond the end of a frame, so gRPC has handled each frame before the next one is examined.
func (c *conn) Read(b []byte) (n int, err error) {
	for n == 0 && err == nil && len(b) > 0 {
		switch {
		case len(c.inserted) > 0:
			n = copy(b, c.inserted)
			c.inserted = c.inserted[n:]
		case c.unread > 0:
			n, err = c.in.Read(b[:min(len(b), c.unread)])
			c.unread -= n
		case !c.insertResets():
			err = c.nextFrame()
		}

		if err != nil && os.IsTimeout(err) && c.wasWoken() {
			err = nil
		}
	}
	return n, err
}

// insertResets reports whether there were frames to insert.
func (c *conn) insertResets() bool {
	if c.inHeaders {
		return false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.inserted, c.mu.resets = c.mu.resets, nil
	return len(c.inserted) > 0
}

// wasWoken reports whether stream.reset has set the read deadline, and removes it.
func (c *conn) wasWoken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	woken := c.mu.woken
	c.mu.woken = false
	return woken && c.SetReadDeadline(time.Time{}) == nil
}

// nextFrame examines the client's next frame. After a read error it has changed nothing.
func (c *conn) nextFrame() error {
	header, err := c.in.Peek(headerBytes)
	if err != nil {
		return err
	}

	c.burst.Step(c.account)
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

// receiveData returns when a frame is charged, or when gRPC will discard it because its stream has ended.
func (c *conn) receiveData(f frame) error {
	start, err := c.in.Peek(headerBytes + min(f.length, 1+prefixBytes))
	if err != nil {
		return err
	}

	start = start[headerBytes:]
	bytes := f.length
	if f.flags&flagPadded != 0 && bytes > 0 {
		bytes -= 1 + int(start[0])
		start = start[1:]
	}

	var announced int64 // the size of the message, if the frame begins one
	if bytes >= prefixBytes {
		announced = int64(binary.BigEndian.Uint32(start[1:]))
	}

	ended := c.charge(f, bytes, announced)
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

// abandon ends a stream that the client has reset. Its unsent messages stay charged while gRPC's writer waits for the
// client, because only that goroutine discards them.
func (c *conn) abandon(id uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s := c.mu.streams[id]; s != nil && !s.abandoned {
		s.abandoned = true
		s.progress = time.Now()
		c.endWhenIdleLocked(s)
	}
}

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

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.mu.out.scan(b, c.sentLocked)
	c.mu.Unlock()

	c.writing.Store(true)
	defer c.writing.Store(false)
	return c.Conn.Write(b)
}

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

// Close releases all that the connection has reserved.
func (c *conn) Close() error {
	c.account.Close() // from now on no stream can be opened
	defer c.cancelStreams()
	return c.Conn.Close()
}
