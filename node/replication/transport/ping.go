package transport

import (
	"encoding/binary"
	"net"
	"time"
)

// Pings measure the round-trip time. Heartbeats cannot: a reply does not name its heartbeat, and only the leader sends
// them. A ping holds the sender's clock, which the pong returns on the connection in the other direction.

const (
	pingInterval  = 2 * time.Second
	pingBodyBytes = 8
)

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
