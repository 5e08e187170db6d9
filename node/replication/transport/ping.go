package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

// A slow connection and a dead one look the same to their writer. So the receiver reports that bytes arrive: it answers
// each ping with a pong on the same connection, and sends pongs of its own while a ping is overdue and other data
// arrives. A ping may wait behind megabytes, but the pongs continue. With the default interval:
//
//	1.5 s without a pong   the lane is stalled. If it is the data lane, heartbeats are dropped
//	4 s without a pong     both lanes are closed and dialed again
//
// The time between the two exceeds the longest election timeout. So a leader is replaced if only its small packets
// arrive, as behind a link with a wrong MTU, although every new connection works for a moment.

const (
	// MinPingInterval is the default and the lowest useful value of Config.PingInterval.
	MinPingInterval = 500 * time.Millisecond
	// stalledIntervals and lostIntervals are ping intervals without a pong. They are counted instead of the time, so
	// that a pause of this process counts as one.
	stalledIntervals = 3
	lostIntervals    = 8
	// progressInterval is the time between the pongs that report arriving data.
	progressInterval = MinPingInterval / 4
	pingBodyBytes    = 16
)

var errNoPong = errors.New("the peer does not answer pings")

// clock returns the time since the transport was created. It is never 0, which stands for a pong without a ping.
func (t *Transport) clock() time.Duration { return time.Since(t.created) + 1 }

// pingFrame returns a frame of the kind framePing or framePong. For the report see Transport.Report.
func pingFrame(kind uint8, clock, report uint64) []byte {
	frame := binary.LittleEndian.AppendUint64(make([]byte, frameHeader), clock)
	frame = binary.LittleEndian.AppendUint64(frame, report)
	sealFrame(frame, kind)
	return frame
}

// decodePing decodes the body of a ping or a pong, which has pingBodyBytes.
func decodePing(body []byte) (clock, report uint64) {
	return binary.LittleEndian.Uint64(body), binary.LittleEndian.Uint64(body[8:])
}

// ping returns the next ping of a lane. On the data lane it has no report, which could be outdated when it arrives.
func (t *Transport) ping(l lane) []byte {
	if l == dataLane {
		return pingFrame(framePing, uint64(t.clock()), 0)
	}
	return pingFrame(framePing, uint64(t.clock()), t.report.Load())
}

func writeFrames(c net.Conn, frames []byte) error {
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := c.Write(frames)
	return err
}

// watch reads the pongs of a lane until its connection fails, or is silent for too long.
func (p *peer) watch(l lane, c net.Conn) error {
	defer p.stalled[l].Store(false)

	var pong [frameHeader + pingBodyBytes]byte
	filled := 0 // a deadline may expire in the middle of a pong
	for silent := 0; silent < lostIntervals; {
		p.stalled[l].Store(silent >= stalledIntervals)
		if err := c.SetReadDeadline(time.Now().Add(p.t.cfg.PingInterval)); err != nil {
			return err
		}

		n, err := io.ReadFull(c, pong[filled:])
		if errors.Is(err, os.ErrDeadlineExceeded) {
			filled += n
			silent++
			continue
		}
		if err != nil {
			return err
		}

		filled = 0
		silent = 0
		if err := p.receivePong(l, pong[:]); err != nil {
			return err
		}
	}
	return errNoPong
}

// receivePong checks a frame, and records the round-trip time of the control lane. The error matches ErrFrame.
func (p *peer) receivePong(l lane, frame []byte) error {
	clock, report := decodePing(frame[frameHeader:])
	// A pong has a fixed size, so one comparison checks its length, kind and checksum.
	if !bytes.Equal(frame, pingFrame(framePong, clock, report)) {
		return fmt.Errorf("the peer sends %x instead of a pong: %w", frame, ErrFrame)
	}

	p.contact.recordReport(report)
	took := p.t.clock() - time.Duration(clock)
	if l == controlLane && clock != 0 && took >= 0 {
		p.metrics.roundTrips.Observe(took)
		p.contact.recordRoundTrip(took)
	}
	return nil
}

// pongingConn is an accepted connection for messages. It tells the dialer that its bytes arrive.
type pongingConn struct {
	net.Conn
	peer     *peer
	lastPing time.Time
	lastPong time.Time
}

// Read implements net.Conn. It sends the pongs itself, because one frame may take many reads and a long time.
func (c *pongingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	pingIsOverdue := time.Since(c.lastPing) >= c.peer.t.cfg.PingInterval+progressInterval
	if err == nil && pingIsOverdue && time.Since(c.lastPong) >= progressInterval {
		err = c.pong(0)
	}
	return n, err
}

// answerPing answers a ping, and ignores all other frames.
func (c *pongingConn) answerPing(kind uint8, body []byte) error {
	if kind != framePing || len(body) != pingBodyBytes {
		return nil
	}

	clock, report := decodePing(body)
	c.lastPing = time.Now()
	c.peer.contact.recordReport(report)
	return c.pong(clock)
}

func (c *pongingConn) pong(clock uint64) error {
	c.lastPong = time.Now()
	return writeFrames(c.Conn, pingFrame(framePong, clock, c.peer.t.report.Load()))
}
