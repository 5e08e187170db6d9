package grpcmeter

import (
	"bufio"
	"errors"
	"net"
	"sync"
	"time"

	"raftsman.dev/node/server/admission"
)

const (
	// readBufferBytes is the size of the buffer that replaces gRPC's own. Larger reads bypass it.
	readBufferBytes = 8 << 10
	// A connection is closed if maxIdleChecks checks in a row find that a stream has made no progress. Counting them
	// instead of measuring time keeps clients connected when the member itself was paused.
	checkInterval = 10 * time.Second
	maxIdleChecks = 3
)

var errNotReading = errors.New("the client exceeds its share of memory and does not read")

// conn is a client's HTTP/2 connection. gRPC reads it on one goroutine and writes it on another.
type conn struct {
	net.Conn
	account *admission.Account
	reject  func(error) error

	in      *bufio.Reader
	unread  int    // bytes before the next frame from the client
	opening uint32 // the stream of the last HEADERS frame from the client

	mu struct {
		sync.Mutex
		out     scanner
		streams map[uint32]*Stream
		check   *time.Timer // nil while there is no stream to check
	}
}

func newConn(inner net.Conn, account *admission.Account, reject func(error) error) *conn {
	c := &conn{
		Conn:    inner,
		account: account,
		reject:  reject,
		in:      bufio.NewReaderSize(inner, readBufferBytes),
		unread:  prefaceBytes,
	}
	c.mu.streams = map[uint32]*Stream{}
	account.CancelOnDisconnect(c.cancelStreams)
	return c
}

func (c *conn) cancelStreams() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.mu.streams {
		s.cancel()
	}
}

// localAddr leads from a stream to its connection. The addresses are all that gRPC passes on about a connection.
type localAddr struct {
	net.Addr
	conn *conn
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

// Read never continues beyond the end of a frame, so gRPC has handled each frame before the next one is examined.
func (c *conn) Read(b []byte) (int, error) {
	if c.unread == 0 {
		if err := c.nextFrame(); err != nil {
			return 0, err
		}
	}
	n, err := c.in.Read(b[:min(len(b), c.unread)])
	c.unread -= n
	return n, err
}

func (c *conn) nextFrame() error {
	header, err := c.in.Peek(headerBytes)
	if err != nil {
		return err
	}

	c.account.Turns().Pace(1) // one read may bring hundreds of frames
	f := parseFrame(header)
	c.unread = headerBytes + f.length
	switch {
	case f.kind == frameHeaders:
		c.opening = f.stream
	case f.kind == frameReset:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.endLocked(f.stream)
	case f.kind == frameData && f.length > 0:
		return c.receiveData(f)
	}

	return nil
}

// receiveData returns when the frame is charged or its stream has ended. In that case gRPC discards the frame.
func (c *conn) receiveData(f frame) error {
	bytes := f.length
	if f.flags&flagPadded != 0 {
		start, err := c.in.Peek(headerBytes + 1)
		if err != nil {
			return err
		}
		bytes -= 1 + int(start[headerBytes])
	}

	ended := c.chargeOrCancel(f, bytes)
	if ended == nil {
		return nil
	}

	select {
	case <-ended:
		return nil
	case <-time.After(checkInterval):
		return errNotReading
	}
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.mu.out.scan(b, c.sentLocked)
	c.mu.Unlock()
	return c.Conn.Write(b)
}

func (c *conn) sentLocked(f frame) {
	switch {
	case f.kind == frameReset, f.kind == frameHeaders && f.flags&flagEndStream != 0:
		c.endLocked(f.stream)
	case f.kind == frameData:
		if s := c.mu.streams[f.stream]; s != nil {
			s.idleChecks = 0
		}
	}
}

// checkProgress closes the connection if a stream has waited too long for the client.
func (c *conn) checkProgress() {
	stalled := false
	c.mu.Lock()
	for _, s := range c.mu.streams {
		s.idleChecks++
		if s.exempt.Load() && s.unsent.Load() == 0 {
			s.idleChecks = 0
		}
		stalled = stalled || s.idleChecks >= maxIdleChecks
	}

	if len(c.mu.streams) > 0 {
		c.mu.check.Reset(checkInterval)
	} else {
		c.mu.check = nil
	}

	c.mu.Unlock()
	if stalled {
		c.account.CountStall()
		_ = c.Close() // gRPC receives the error
	}
}

// Close releases all that the connection has reserved.
func (c *conn) Close() error {
	c.account.Close() // from now on no stream can be opened
	c.mu.Lock()
	for id := range c.mu.streams {
		c.endLocked(id)
	}
	if c.mu.check != nil {
		c.mu.check.Stop()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}
