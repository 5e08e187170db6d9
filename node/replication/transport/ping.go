package transport

import (
	"encoding/binary"
	"errors"
	"net"
	"time"
)

// Pings measure the round-trip time, and detect a connection that delivers nothing. Heartbeats cannot: a reply does not
// name its heartbeat, and only the leader sends them. A ping holds the sender's clock, which the pong returns on the
// connection in the other direction.

const (
	pingInterval  = 2 * time.Second
	pingBodyBytes = 8
)

// maxPingsWithoutPong is the number of pings after which a connection counts as lost. They are counted instead of the
// time, so that a pause of this process or a long write does not end the connection.
const maxPingsWithoutPong = 10

var errNoPong = errors.New("the peer does not answer pings")

// clock returns the time since the transport was created. It is never 0, which stands for no ping.
func (t *Transport) clock() time.Duration { return time.Since(t.created) + 1 }

// pingFrame returns a frame of the kind framePing or framePong.
func pingFrame(kind uint8, clock uint64) []byte {
	frame := binary.LittleEndian.AppendUint64(make([]byte, frameHeader), clock)
	binary.LittleEndian.PutUint32(frame, pingBodyBytes)
	frame[4] = kind
	binary.LittleEndian.PutUint32(frame[8:], frameSum(frame[:8], frame[frameHeader:]))
	return frame
}

// sendPing sends a ping. It returns errNoPong if the last maxPingsWithoutPong have not been answered.
func (p *peer) sendPing(c net.Conn) error {
	if p.pingsWithoutPong.Add(1) > maxPingsWithoutPong {
		return errNoPong
	}
	return writeFrames(c, pingFrame(framePing, uint64(p.t.clock())))
}

// receivePing handles a ping or a pong of the peer, and ignores all other frames.
func (p *peer) receivePing(kind uint8, body []byte) {
	if len(body) != pingBodyBytes {
		return
	}
	clock := binary.LittleEndian.Uint64(body)

	switch kind {
	case framePing:
		p.unansweredPing.Store(clock)
		p.signal()
	case framePong:
		p.pingsWithoutPong.Store(0)
		if took := p.t.clock() - time.Duration(clock); took >= 0 && took < idleTimeout {
			p.metrics.roundTrips.Observe(took)
		}
	}
}

// answerPing sends a pong for the peer's newest ping, unless that is answered.
func (p *peer) answerPing(c net.Conn) error {
	clock := p.unansweredPing.Swap(0)
	if clock == 0 {
		return nil
	}
	return writeFrames(c, pingFrame(framePong, clock))
}
