package memnet

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// bufferBytes is how much may be unread before a write waits, as with Linux's largest default buffer.
const bufferBytes = 4 << 20

// narrowSegmentBytes is the largest segment on a link with a limited rate, so that a large write arrives gradually.
const narrowSegmentBytes = 32 << 10

// pipe is one direction of a connection. It has no goroutine: its reader waits for the time of the first segment.
type pipe struct {
	network *Network
	route   route
	dialed  route // from the host that has opened the connection

	mu            sync.Mutex
	changed       *sync.Cond
	segments      []segment
	bytes         int       // in all segments
	busyUntil     time.Time // when a link with a limited rate has sent all segments
	readerClosed  bool
	writerClosed  bool
	readDeadline  time.Time
	writeDeadline time.Time
}

// segment is the data of one write. A segment without data ends the stream.
type segment struct {
	data []byte
	// at is when the segment arrives. If it is lost, at is when it is sent again.
	at   time.Time
	lost bool
	// timeout is the wait after its next loss.
	timeout time.Duration
}

func newPipe(n *Network, r, dialed route) *pipe {
	p := &pipe{network: n, route: r, dialed: dialed}
	p.changed = sync.NewCond(&p.mu)
	return p
}

// transmit sends a segment once.
func (p *pipe) transmit(s *segment) {
	delay, lost := p.network.transmit(p, s.timeout)
	if lost {
		delay = 2*delay + s.timeout
		s.timeout *= 2
	}

	s.at = time.Now().Add(delay)
	s.lost = lost
}

func (p *pipe) sendLocked(data []byte) {
	rate := p.network.linkOf(p).BytesPerSecond
	if rate == 0 || data == nil {
		p.queueLocked(data, 0)
		return
	}

	for chunk := range slices.Chunk(data, narrowSegmentBytes) {
		wait := max(time.Until(p.busyUntil), 0) + time.Duration(len(chunk))*time.Second/time.Duration(rate)
		p.busyUntil = time.Now().Add(wait)
		p.queueLocked(chunk, wait)
	}
}

// queueLocked adds a segment that leaves its host after a wait.
func (p *pipe) queueLocked(data []byte, wait time.Duration) {
	s := segment{data: data, timeout: retransmitTimeout}
	p.transmit(&s)
	s.at = s.at.Add(wait)

	p.segments = append(p.segments, s)
	p.bytes += len(data)
	p.changed.Broadcast()
}

// retransmitLocked sends the lost segments again whose timeout has passed. All of them share the fate of the first:
// TCP has one timer, and repeats the others as soon as the first has arrived.
func (p *pipe) retransmitLocked() {
	first := &p.segments[0]
	p.transmit(first)
	if first.lost {
		return
	}

	for i := range p.segments {
		if s := &p.segments[i]; s.lost && hasPassed(s.at) {
			s.at = first.at
			s.lost = false
		}
	}
}

// waitLocked waits for a change of the pipe, or for the earliest of the times that are not zero.
func (p *pipe) waitLocked(times ...time.Time) {
	times = slices.DeleteFunc(times, time.Time.IsZero)
	if len(times) > 0 {
		earliest := slices.MinFunc(times, time.Time.Compare)
		timer := time.AfterFunc(time.Until(earliest), func() { p.update(func() {}) })
		defer timer.Stop()
	}
	p.changed.Wait()
}

// update changes the pipe, and wakes its reader and its writer.
func (p *pipe) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.changed.Broadcast()
}

func hasPassed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// conn implements net.Conn.
type conn struct {
	in     *pipe
	out    *pipe
	local  net.Addr
	remote net.Addr
}

func (c *conn) Read(b []byte) (int, error) {
	p := c.in
	p.mu.Lock()
	defer p.mu.Unlock()

	for {
		switch {
		case p.readerClosed:
			return 0, net.ErrClosed
		case hasPassed(p.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case len(p.segments) == 0:
			p.waitLocked(p.readDeadline)
		case !hasPassed(p.segments[0].at):
			p.waitLocked(p.readDeadline, p.segments[0].at)
		case p.segments[0].lost:
			p.retransmitLocked()
		case p.segments[0].data == nil:
			return 0, io.EOF
		default:
			return p.takeLocked(b), nil
		}
	}
}

// takeLocked moves data from the first segment to b.
func (p *pipe) takeLocked(b []byte) int {
	first := &p.segments[0]
	n := copy(b, first.data)
	first.data = first.data[n:]
	if len(first.data) == 0 {
		p.segments = p.segments[1:]
	}

	p.bytes -= n
	p.changed.Broadcast()
	return n
}

func (c *conn) Write(b []byte) (int, error) {
	written, err := c.out.write(b)

	// A reset ends both directions at once. gRPC relies on that: it retries without a pause until its reader fails too.
	if errors.Is(err, syscall.EPIPE) {
		c.in.update(func() {
			for i, s := range c.in.segments {
				c.in.segments[i] = segment{data: s.data, at: time.Now()}
			}
		})
	}
	return written, err
}

func (p *pipe) write(b []byte) (written int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for written < len(b) {
		switch {
		case p.writerClosed:
			return written, net.ErrClosed
		case p.isResetLocked():
			return written, syscall.EPIPE
		case hasPassed(p.writeDeadline):
			return written, os.ErrDeadlineExceeded
		case p.bytes == bufferBytes:
			p.waitLocked(p.writeDeadline)
		default:
			fits := min(len(b)-written, bufferBytes-p.bytes)
			p.sendLocked(slices.Clone(b[written : written+fits]))
			written += fits
		}
	}
	return written, nil
}

// isResetLocked reports whether the writer learns that the reader has closed the connection. Behind a cut it does not.
func (p *pipe) isResetLocked() bool {
	if !p.readerClosed {
		return false
	}
	_, lost := p.network.transmit(p, retransmitTimeout)
	return !lost
}

func (c *conn) Close() error {
	c.in.update(func() { c.in.readerClosed = true })
	c.out.update(func() {
		c.out.writerClosed = true
		c.out.sendLocked(nil)
	})
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.readDeadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writeDeadline = t })
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // never fails
	return c.SetWriteDeadline(t)
}
