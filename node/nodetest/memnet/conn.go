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

// bufferBytes is the amount of unread data at which writes block. It matches Linux's largest default socket buffer.
const bufferBytes = 4 << 20

// maxPacketBytes is the largest packet on a rate-limited link, so that a large write arrives gradually.
const maxPacketBytes = 32 << 10

// pipe is one direction of a connection, modeled as a queue of packets with arrival times. It has no goroutine.
// Instead, the reader waits for the first packet's arrival time, and simulates the retransmission if that packet was
// lost.
type pipe struct {
	network *Network
	route   route
	dialed  route // the direction in which the connection was opened

	mu            sync.Mutex
	changed       *sync.Cond
	packets       []packet
	bytes         int       // total size of the queued data
	busyUntil     time.Time // when a rate-limited link will have sent all queued data
	readerClosed  bool
	writerClosed  bool
	readDeadline  time.Time
	writeDeadline time.Time
}

// packet holds the data of one write, or part of it. If data is nil, it signals the end of the stream.
type packet struct {
	data []byte
	// at is the arrival time or, if the packet was lost, the time of its retransmission.
	at   time.Time
	lost bool
	// timeout is the retransmission timeout that applies if the packet is lost again.
	timeout time.Duration
}

func newPipe(n *Network, r, dialed route) *pipe {
	p := &pipe{network: n, route: r, dialed: dialed}
	p.changed = sync.NewCond(&p.mu)
	return p
}

// transmit makes one attempt to send s, and records when it arrives or must be retransmitted.
func (p *pipe) transmit(s *packet) {
	delay, lost := p.network.transmit(p, s.timeout)
	if lost {
		// The sender notices the loss after a round trip plus the timeout, and doubles the timeout for the next
		// attempt.
		delay = 2*delay + s.timeout
		s.timeout *= 2
	}

	s.at = time.Now().Add(delay)
	s.lost = lost
}

// sendLocked queues data for sending. On a rate-limited link it splits the data into several packets.
func (p *pipe) sendLocked(data []byte) {
	rate := p.network.linkOf(p).BytesPerSecond
	if rate == 0 || data == nil {
		p.queueLocked(data, 0)
		return
	}

	for chunk := range slices.Chunk(data, maxPacketBytes) {
		wait := max(time.Until(p.busyUntil), 0) + time.Duration(len(chunk))*time.Second/time.Duration(rate)
		p.busyUntil = time.Now().Add(wait)
		p.queueLocked(chunk, wait)
	}
}

// queueLocked queues a packet that leaves its host after wait.
func (p *pipe) queueLocked(data []byte, wait time.Duration) {
	s := packet{data: data, timeout: retransmitTimeout}
	p.transmit(&s)
	s.at = s.at.Add(wait)

	p.packets = append(p.packets, s)
	p.bytes += len(data)
	p.changed.Broadcast()
}

// retransmitLocked resends the first packet, whose timeout has expired. If it gets through, so do all other overdue
// packets, because TCP has a single timer and resends the rest as soon as the first has arrived.
func (p *pipe) retransmitLocked() {
	first := &p.packets[0]
	p.transmit(first)
	if first.lost {
		return
	}

	for i := range p.packets {
		if s := &p.packets[i]; s.lost && hasPassed(s.at) {
			s.at = first.at
			s.lost = false
		}
	}
}

// waitLocked waits until the pipe changes, or until the earliest of the given times. Zero times are ignored.
func (p *pipe) waitLocked(times ...time.Time) {
	times = slices.DeleteFunc(times, time.Time.IsZero)
	if len(times) > 0 {
		earliest := slices.MinFunc(times, time.Time.Compare)
		timer := time.AfterFunc(time.Until(earliest), func() { p.update(func() {}) })
		defer timer.Stop()
	}
	p.changed.Wait()
}

// update calls change with the lock held, and wakes the pipe's reader and writer.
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
		case len(p.packets) == 0:
			p.waitLocked(p.readDeadline)
		case !hasPassed(p.packets[0].at):
			p.waitLocked(p.readDeadline, p.packets[0].at)
		case p.packets[0].lost:
			p.retransmitLocked()
		case p.packets[0].data == nil:
			return 0, io.EOF
		default:
			return p.takeLocked(b), nil
		}
	}
}

// takeLocked moves data from the first packet to b.
func (p *pipe) takeLocked(b []byte) int {
	first := &p.packets[0]
	n := copy(b, first.data)
	first.data = first.data[n:]
	if len(first.data) == 0 {
		p.packets = p.packets[1:]
	}

	p.bytes -= n
	p.changed.Broadcast()
	return n
}

func (c *conn) Write(b []byte) (int, error) {
	written, err := c.out.write(b)

	// A reset ends both directions at once, so deliver the pending input and its EOF immediately. gRPC relies on this,
	// because it retries without a pause until its reader fails too.
	if errors.Is(err, syscall.EPIPE) {
		c.in.update(func() {
			for i, s := range c.in.packets {
				c.in.packets[i] = packet{data: s.data, at: time.Now()}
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

// isResetLocked reports whether the writer has learned that the reader closed the connection. It cannot learn that over
// a cut link.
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
