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

// This file detects dead connections. A writer cannot tell a slow connection from a dead one, so the receiver confirms
// that bytes are arriving. It answers each ping with a pong on the same connection, and sends additional pongs while a
// ping is overdue and other data keeps arriving. Pongs therefore continue even if a ping is queued behind megabytes of
// data.
//
// A member has two connections to each peer, the control lane and the data lane, and watches them separately. With the
// default ping interval:
//
//	1.5 s without a pong   the lane is stalled; if it is the data lane, outgoing heartbeats are dropped
//	4 s without a pong     both lanes are closed and redialed
//
// The time between these two steps exceeds the longest election timeout. That matters on a link where only small
// packets get through, for example because of a wrong MTU. The leader's heartbeats then stop long enough for another
// member to be elected, even though every new connection works for a moment.

const (
	// MinPingInterval is the default and the lowest useful value of Config.PingInterval.
	MinPingInterval = 500 * time.Millisecond
	// stalledIntervals and lostIntervals are numbers of ping intervals without a pong. Counting intervals instead of
	// measuring time ensures that a long pause of this process counts as only one interval.
	stalledIntervals = 3
	lostIntervals    = 8
	// progressInterval is the minimum time between the additional pongs that confirm arriving data.
	progressInterval = MinPingInterval / 4
	pingBodyBytes    = 16
)

var errNoPong = errors.New("the peer does not answer pings")

// clock returns the timestamp for a ping, which is the time since the transport was created. It is never 0, because 0
// identifies a pong that does not answer a ping.
func (t *Transport) clock() time.Duration { return time.Since(t.created) + 1 }

// pingFrame returns a frame of kind framePing or framePong. clock is the ping's timestamp, which the pong echoes.
// report is the sender's encoded latency report: how long requests wait there, and its round-trip time to a quorum.
func pingFrame(kind uint8, clock, report uint64) []byte {
	frame := binary.LittleEndian.AppendUint64(make([]byte, frameHeader), clock)
	frame = binary.LittleEndian.AppendUint64(frame, report)
	sealFrame(frame, kind)
	return frame
}

// decodePing decodes the body of a ping or a pong, which must be pingBodyBytes long.
func decodePing(body []byte) (clock, report uint64) {
	return binary.LittleEndian.Uint64(body), binary.LittleEndian.Uint64(body[8:])
}

// ping returns the frames of the next ping for lane l. Pings on the data lane carry no latency report and no time
// request, because these could be outdated by the time they arrive.
func (t *Transport) ping(l lane) []byte {
	if l == dataLane {
		return pingFrame(framePing, uint64(t.clock()), 0)
	}
	return append(pingFrame(framePing, uint64(t.clock()), t.report.Load()), t.timeRequest()...)
}

// timeRequest returns a frame that asks for the peer's wall time.
func (t *Transport) timeRequest() []byte {
	_, monotonic := t.cfg.Clock.Local()
	return pingFrame(frameTimeRequest, uint64(monotonic), 0)
}

func writeFrames(c net.Conn, frames []byte) error {
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := c.Write(frames)
	return err
}

// watch reads pongs from lane l until the connection fails or has been silent for lostIntervals.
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

// receivePong validates a pong or a time reply, and records what it measures. The error matches ErrFrame.
func (p *peer) receivePong(l lane, frame []byte) error {
	clock, report := decodePing(frame[frameHeader:])
	kind := frame[frameKindAt]
	// Both frames have a fixed size, so one comparison checks the length and the checksum.
	if (kind != framePong && kind != frameTimeReply) || !bytes.Equal(frame, pingFrame(kind, clock, report)) {
		return fmt.Errorf("the peer sends %x instead of a pong: %w", frame, ErrFrame)
	}
	if kind == frameTimeReply {
		p.t.cfg.Clock.Record(p.id, time.Duration(clock), time.Duration(report))
		return nil
	}

	p.contact.recordReport(report)
	took := p.t.clock() - time.Duration(clock)
	if l == controlLane && clock != 0 && took >= 0 {
		p.metrics.roundTrips.Observe(took)
		p.contact.recordRoundTrip(took)
	}
	return nil
}

// pongingConn wraps an accepted message connection, and sends pongs to confirm that the dialer's bytes are arriving.
type pongingConn struct {
	net.Conn
	peer     *peer
	lastPing time.Time
	lastPong time.Time
}

// Read implements net.Conn. The additional pongs are sent from here, because reading a single frame may take many calls
// and a long time.
func (c *pongingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	pingIsOverdue := time.Since(c.lastPing) >= c.peer.t.cfg.PingInterval+progressInterval
	if err == nil && pingIsOverdue && time.Since(c.lastPong) >= progressInterval {
		err = c.pong(0)
	}
	return n, err
}

// answerPing answers a ping or a time request, and ignores all other frames.
func (c *pongingConn) answerPing(kind uint8, body []byte) error {
	if (kind != framePing && kind != frameTimeRequest) || len(body) != pingBodyBytes {
		return nil
	}

	clock, report := decodePing(body)
	if kind == frameTimeRequest {
		wall, _ := c.peer.t.cfg.Clock.Local()
		return writeFrames(c.Conn, pingFrame(frameTimeReply, clock, uint64(wall)))
	}

	c.lastPing = time.Now()
	c.peer.contact.recordReport(report)
	return c.pong(clock)
}

func (c *pongingConn) pong(clock uint64) error {
	c.lastPong = time.Now()
	return writeFrames(c.Conn, pingFrame(framePong, clock, c.peer.t.report.Load()))
}
