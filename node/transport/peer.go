package transport

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/raft"
)

// peer is the sending side of the connection to one member: a bounded queue and a goroutine that sends from it.
type peer struct {
	t      *Transport
	id     raft.MemberID
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{}

	highestVersion atomic.Uint32 // of the protocol, from its last answer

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
	p := &peer{t: t, id: id, wake: make(chan struct{}, 1)}
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	return p
}

// status returns the status without the address.
func (p *peer) status() PeerStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	return PeerStatus{ID: p.id, Connected: p.mu.connected, ClientURLs: p.mu.clientURLs}
}

// send queues messages. If they do not fit or the peer is not connected, it drops all of them and notifies the handler.
func (p *peer) send(msgs []raft.Message) {
	bytes := 0
	for i := range msgs {
		bytes += messageBytes(&msgs[i])
	}
	p.mu.Lock()
	fits := p.mu.connected && len(p.mu.queue)+len(msgs) <= maxQueueMessages && p.mu.bytes+bytes <= maxQueueBytes
	notify := !fits && !p.mu.reported
	if fits {
		p.mu.queue = append(p.mu.queue, msgs...)
		p.mu.bytes += bytes
	} else {
		p.mu.reported = !p.mu.connected // a full queue is reported every time, because each time messages are missing
	}
	p.mu.Unlock()
	if notify {
		p.t.cfg.Handler.Unreachable(p.id)
	}
	if fits {
		select {
		case p.wake <- struct{}{}:
		default:
		}
	}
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
			p.t.cfg.Log("cannot connect to peer", "peer", p.id.String(), "error", err.Error(), "retryIn", backoff.String())
			if !pause(p.ctx, backoff) {
				return
			}
			backoff = min(2*backoff, maxBackoff)
			continue
		}
		backoff = minBackoff
		p.highestVersion.Store(uint32(answer.highest))
		p.setConnected(true, answer.ClientURLs)
		p.t.cfg.Handler.Connected(p.id, answer.Boot)
		err = p.write(c)
		p.setConnected(false, answer.ClientURLs)
		p.t.cfg.Handler.Unreachable(p.id)
		if p.ctx.Err() == nil {
			p.t.cfg.Log("connection to peer lost", "peer", p.id.String(), "error", err.Error())
			pause(p.ctx, minBackoff)
		}
	}
}

// setConnected begins with an empty queue after the connection was made or lost.
func (p *peer) setConnected(up bool, clientURLs string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.connected, p.mu.clientURLs, p.mu.reported = up, clientURLs, !up
	p.mu.queue, p.mu.bytes = nil, 0
}

// write sends all queued messages with one call at a time, until the connection fails or the peer is canceled.
func (p *peer) write(c net.Conn) error {
	broken := make(chan error, 1)
	p.t.wg.Go(func() { // the other side never sends data here, so a read returns only when the connection ends
		_, err := io.Copy(io.Discard, c)
		if err == nil {
			err = io.EOF
		}
		broken <- err
	})
	defer c.Close()
	enc := newEncoder()
	var spare []raft.Message
	for {
		select {
		case <-p.ctx.Done():
			return p.ctx.Err()
		case err := <-broken:
			return err
		case <-p.wake:
		}
		if p.ctx.Err() != nil {
			return p.ctx.Err()
		}
		p.mu.Lock()
		msgs := p.mu.queue
		p.mu.queue, p.mu.bytes = spare[:0], 0
		p.mu.Unlock()
		if err := p.flush(c, enc, msgs); err != nil {
			return err
		}
		clear(msgs)
		spare = msgs
	}
}

func (p *peer) flush(c net.Conn, enc *encoder, msgs []raft.Message) error {
	enc.buf.Reset()
	for i := range msgs {
		if err := enc.add(msgs[i]); err != nil {
			p.t.cfg.Log("message to peer dropped, because it cannot be encoded", "peer", p.id.String(), "error", err.Error())
		}
	}
	if enc.buf.Len() == 0 {
		return nil
	}
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	p.t.messages.Add(uint64(len(msgs)))
	p.t.writes.Add(1)
	p.t.bytes.Add(uint64(enc.buf.Len()))
	_, err := c.Write(enc.buf.Bytes())
	return err
}

// pause waits for d. It returns false if ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
