package transport

import (
	"cmp"
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/wait"
)

// peer is the sending side of the connection to one member: a bounded queue and a goroutine that sends from it.
type peer struct {
	t      *Transport
	id     raft.MemberID
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{}
	dialed chan struct{} // the peer has connected to this member

	boot             atomic.Uint64 // see verifiedBoot
	unansweredPing   atomic.Uint64 // the body of the peer's newest ping, 0 for none
	pingsWithoutPong atomic.Int32  // pings sent since the last pong
	metrics          peerMetrics

	// Guarded by the transport's lock.
	isMember bool     // in the membership
	hints    []string // from the membership
	reported string   // the address in its hello

	mu struct {
		sync.Mutex
		connected  bool
		clientURLs string // from its last answer
		queue      []raft.Message
		bytes      int
		reported   bool // the handler was notified that messages are lost
	}
}

func newPeer(t *Transport, id raft.MemberID) *peer {
	p := &peer{t: t, id: id, wake: make(chan struct{}, 1), dialed: make(chan struct{}, 1)}
	p.metrics.roundTrips = newRoundTrips()
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	return p
}

// status returns the status without the address.
func (p *peer) status() PeerStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	return PeerStatus{ID: p.id, Connected: p.mu.connected, ClientURLs: p.mu.clientURLs}
}

// verifiedBoot returns the boot of the peer while this member is connected to it at a known address, else 0.
func (p *peer) verifiedBoot() raft.Boot { return raft.Boot(p.boot.Load()) }

// send queues messages. If the queue holds maxBytes, or the peer is not connected, it drops all of them and notifies
// the handler.
func (p *peer) send(msgs []raft.Message, maxBytes int) {
	bytes := 0
	for i := range msgs {
		bytes += messageBytes(&msgs[i])
	}

	queued, notify := p.enqueue(msgs, bytes, maxBytes)
	if notify {
		p.t.cfg.Handler.Unreachable(p.id)
	}
	if queued {
		p.signal()
	} else {
		p.metrics.dropped.Add(uint64(len(msgs)))
	}
}

// enqueue adds messages to the queue if they fit. notify reports whether the handler must learn that they do not.
func (p *peer) enqueue(msgs []raft.Message, bytes, maxBytes int) (queued, notify bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	full := len(p.mu.queue)+len(msgs) > maxQueueMessages || p.mu.bytes >= maxBytes
	if full || !p.mu.connected {
		notify = !p.mu.reported
		p.mu.reported = !p.mu.connected // a full queue is reported every time, because each time messages are missing
		return false, notify
	}

	p.mu.queue = append(p.mu.queue, msgs...)
	p.mu.bytes += bytes
	return true, false
}

// takeQueue returns the queued messages. The queue continues in the memory of spare.
func (p *peer) takeQueue(spare []raft.Message) []raft.Message {
	p.mu.Lock()
	defer p.mu.Unlock()

	msgs := p.mu.queue
	p.mu.queue, p.mu.bytes = spare[:0], 0
	return msgs
}

// signal wakes the goroutine that writes.
func (p *peer) signal() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// verifyAddress records the peer once the membership names the address at which it has answered. A new member connects
// to the others before it has the membership.
func (p *peer) verifyAddress(answer *hello) {
	_, hints, _ := p.t.addresses(p.id)
	if !slices.Contains(hints, answer.unknownAddress) {
		return
	}

	p.t.setLastAddress(p.id, answer.unknownAddress, true)
	p.t.handshaker.records.update(answer.Identity, ReportedState{})
	p.boot.Store(uint64(answer.Boot))
	answer.unknownAddress = ""
}

func messageBytes(m *raft.Message) int {
	n := 64
	switch b := m.Body.(type) {
	case raft.Append:
		n += entrySizes(b.Entries)
	case raft.RepairReply:
		n += entrySizes(b.Entries)
	case raft.Forward:
		for i := range b.Proposals {
			n += len(b.Proposals[i].Payload) + 16
		}
	}
	return n
}

func entrySizes(entries []raft.Entry) (n int) {
	for i := range entries {
		n += entries[i].Size()
	}
	return n
}

// run keeps one connection to the peer until the context is canceled.
func (p *peer) run() {
	backoff := minBackoff
	for p.ctx.Err() == nil {
		c, answer, err := p.t.dialPeer(p.ctx, kindMessages, p.id)
		if err != nil {
			p.t.cfg.Log("cannot connect to peer",
				"peer", p.id.String(), "error", err.Error(), "retryIn", backoff.String())
			p.awaitRetry(backoff)
			backoff = min(2*backoff, maxBackoff)
			continue
		}
		backoff = minBackoff

		err = p.use(c, answer)
		if p.ctx.Err() == nil {
			p.t.cfg.Log("connection to peer lost", "peer", p.id.String(), "error", err.Error())
			_ = wait.Sleep(p.ctx, minBackoff)
		}
	}
}

// awaitRetry waits for the backoff, or until the peer connects to this member, as it does when it has started.
func (p *peer) awaitRetry(backoff time.Duration) {
	select {
	case <-time.After(backoff):
	case <-p.dialed:
	case <-p.ctx.Done():
	}
}

// endBackoff makes the current or the next awaitRetry return at once.
func (p *peer) endBackoff() {
	select {
	case p.dialed <- struct{}{}:
	default:
	}
}

// use sends messages on a new connection, and reports its beginning and its end. It returns why it has ended.
func (p *peer) use(c net.Conn, answer hello) error {
	if answer.unknownAddress == "" {
		p.boot.Store(uint64(answer.Boot))
	}
	p.setConnected(true, answer.ClientURLs)
	p.t.cfg.Handler.Connected(p.id, answer.Boot)

	err := p.write(c, answer)

	p.boot.Store(0)
	p.setConnected(false, answer.ClientURLs)
	p.t.cfg.Handler.Unreachable(p.id)
	return err
}

// setConnected begins with an empty queue after the connection was made or lost.
func (p *peer) setConnected(up bool, clientURLs string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.connected = up
	p.mu.clientURLs = clientURLs
	p.mu.reported = !up
	p.mu.queue, p.mu.bytes = nil, 0
}

// write sends the queued messages until the connection fails or the peer is canceled.
func (p *peer) write(c net.Conn, answer hello) error {
	broken := make(chan error, 1)
	p.t.wg.Go(func() { // the other side never sends data here, so a read returns only when the connection ends
		_, err := io.ReadFull(c, make([]byte, 1))
		broken <- cmp.Or(err, ErrFrame)
	})
	defer c.Close()

	enc := newEncoder()
	var spare []raft.Message
	keepAlive := time.NewTicker(p.t.cfg.idleTimeout / 3)
	defer keepAlive.Stop()
	ping := time.NewTicker(p.t.cfg.pingInterval)
	defer ping.Stop()
	p.unansweredPing.Store(0) // its pong would report the time without a connection
	p.pingsWithoutPong.Store(0)

	for {
		select {
		case <-p.ctx.Done():
			return p.ctx.Err()
		case err := <-broken:
			return err
		case <-keepAlive.C:
			enc = newEncoder() // frees buffers that large messages have left
			if err := writeFrames(c, keepAliveFrame()); err != nil {
				return err
			}
		case <-ping.C:
			if err := p.sendPing(c); err != nil {
				return err
			}
		case <-p.wake:
		}

		if p.ctx.Err() != nil {
			return p.ctx.Err()
		}
		if answer.unknownAddress != "" {
			p.verifyAddress(&answer)
		}

		if err := p.answerPing(c); err != nil {
			return err
		}

		msgs := p.takeQueue(spare)
		if err := p.flush(c, enc, msgs); err != nil {
			return err
		}

		clear(msgs)
		spare = msgs
	}
}

// flush sends messages, with one write call unless they exceed maxWriteBytes.
func (p *peer) flush(c net.Conn, enc *encoder, msgs []raft.Message) error {
	p.t.messages.Add(uint64(len(msgs)))
	for i := range msgs {
		if err := enc.add(msgs[i]); err != nil {
			p.t.cfg.Log("message to peer dropped, because it cannot be encoded",
				"peer", p.id.String(), "error", err.Error())
		}
		if enc.buf.Len() < maxWriteBytes && i < len(msgs)-1 {
			continue
		}

		p.t.writes.Add(1)
		p.metrics.sentBytes.Add(uint64(enc.buf.Len()))
		if err := writeFrames(c, enc.buf.Bytes()); err != nil {
			return err
		}

		enc.buf.Reset()
	}
	return nil
}

func writeFrames(c net.Conn, frames []byte) error {
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := c.Write(frames)
	return err
}
