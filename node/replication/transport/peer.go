package transport

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/wait"
)

// peer is the sending side of the connections to one member: two lanes, each with a bounded queue and a goroutine that
// sends from it. run takes it through these states:
//
//	dialing     messages are dropped, and the handler is notified once
//	connected   messages are queued. Heartbeats are dropped while the data lane is stalled (ping.go)
//	waiting     as dialing; after a failed dial or a lost connection
//
// Invariant: no queued message outlives its connection. After an outage the peer gets what the core sends then, and
// not first a backlog of outdated messages.
type peer struct {
	t      *Transport
	id     raft.MemberID
	ctx    context.Context
	cancel context.CancelFunc
	wake   [lanes]chan struct{}
	dialed chan struct{} // the peer has connected to this member

	incarnation atomic.Uint64      // see verifiedIncarnation
	stalled     [lanes]atomic.Bool // see watch
	metrics     peerMetrics
	contact     contactRecord

	// Guarded by the transport's lock.
	isMember        bool     // in the membership
	hints           []string // from the membership
	assignedAddress string   // from its hello; see Transport.addresses

	mu struct {
		sync.Mutex
		connected    bool
		changed      time.Time // when connected last did
		failure      string    // why the last dial or connection has failed
		incompatible bool      // with a VersionError
		obstacle     Obstacle  // of the last dial
		occupant     Occupant  // of the last dial
		answer       hello     // to the last successful dial
		queues       [lanes]queue
		lossReported bool // Handler.Unreachable was called for the current outage
	}
}

// lane is one of the two connections on which a member sends messages to a peer.
type lane int

const (
	controlLane lane = iota // heartbeats, votes, acknowledgements and reads
	dataLane                // entries and proposals
	lanes
)

// queue holds the messages that wait for a lane.
type queue struct {
	msgs  []raft.Message
	bytes int
}

func newPeer(t *Transport, id raft.MemberID) *peer {
	p := &peer{t: t, id: id, dialed: make(chan struct{}, 1)}
	for l := range lanes {
		p.wake[l] = make(chan struct{}, 1)
	}
	p.mu.changed = time.Now()
	p.mu.failure = "the first attempt has no answer yet"
	p.contact.interval = t.cfg.PingInterval
	p.metrics.roundTrips = newRoundTrips()
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	return p
}

// status returns the status without the address.
func (p *peer) status() PeerStatus {
	p.mu.Lock()
	defer p.mu.Unlock()

	s := PeerStatus{
		ID:         p.id,
		Connected:  p.mu.connected,
		Name:       p.mu.answer.Name,
		ClientURLs: p.mu.answer.ClientURLs,
		Versions:   p.mu.answer.versions,
		Contact:    p.contact.get(),
	}
	if !s.Connected {
		s.Downtime = time.Since(p.mu.changed)
		s.Failure = p.mu.failure
		s.Incompatible = p.mu.incompatible
		s.Obstacle = p.mu.obstacle
		s.Occupant = p.mu.occupant
	}
	return s
}

// recordFailure records why a dial or a connection has failed.
func (p *peer) recordFailure(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	dial, _ := errors.AsType[dialError](err)
	p.mu.obstacle = dial.obstacle
	p.mu.occupant = dial.occupant

	cause, incompatible := errors.AsType[VersionError](err)
	if incompatible {
		err = cause // without the addresses that were tried
	}
	p.mu.failure = outcome.OneLine(err).Error()
	p.mu.incompatible = incompatible
}

// verifiedIncarnation returns the incarnation of the peer while this member is connected to it at a known address, else 0.
func (p *peer) verifiedIncarnation() raft.Incarnation { return raft.Incarnation(p.incarnation.Load()) }

// send queues messages. If their queue holds maxBytes, or the peer is not connected, it drops them and notifies the
// handler.
func (p *peer) send(msgs []raft.Message, maxBytes int) {
	queued, notify := p.enqueue(msgs, maxBytes)
	if notify {
		p.t.cfg.Handler.Unreachable(p.id)
	}

	for l := range lanes {
		if queued[l] > 0 {
			p.signal(l)
		}
	}
	p.metrics.dropped.Add(uint64(len(msgs) - queued[controlLane] - queued[dataLane]))
}

// enqueue adds the messages that fit to their queues, and counts them. notify reports whether the handler must learn
// that some do not fit.
func (p *peer) enqueue(msgs []raft.Message, maxBytes int) (queued [lanes]int, notify bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.mu.connected {
		notify = !p.mu.lossReported
		p.mu.lossReported = true
		return queued, notify
	}

	for i := range msgs {
		m := &msgs[i]
		l := controlLane
		if m.CarriesData() {
			l = dataLane
		}
		_, isHeartbeat := m.Body.(raft.Heartbeat)

		// The new message is not counted, so that an empty queue accepts a message of any size.
		q := &p.mu.queues[l]
		isFull := len(q.msgs) >= maxQueueMessages || q.bytes >= maxBytes
		switch {
		case isHeartbeat && p.stalled[dataLane].Load():
			// A leader whose entries do not arrive must not keep its followers from electing another one.
		case isFull:
			notify = true // every time, because each time messages are missing
		default:
			q.msgs = append(q.msgs, *m)
			q.bytes += messageBytes(m)
			queued[l]++
		}
	}
	return queued, notify
}

// takeQueue returns the queued messages of a lane. The queue continues in the memory of sent.
func (p *peer) takeQueue(l lane, sent []raft.Message) []raft.Message {
	p.mu.Lock()
	defer p.mu.Unlock()

	msgs := p.mu.queues[l].msgs
	p.mu.queues[l] = queue{msgs: sent[:0]}
	return msgs
}

// signal wakes the goroutine that writes to a lane.
func (p *peer) signal(l lane) {
	select {
	case p.wake[l] <- struct{}{}:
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
	p.incarnation.Store(uint64(answer.Incarnation))
	answer.unknownAddress = ""
}

// messageBytes estimates the size of a message, for the limit of its queue.
func messageBytes(m *raft.Message) int {
	const perMessage, perProposal = 64, 16 // besides the payloads

	n := perMessage
	switch b := m.Body.(type) {
	case raft.Append:
		n += entrySizes(b.Entries)
	case raft.RepairReply:
		n += entrySizes(b.Entries)
	case raft.Forward:
		for i := range b.Proposals {
			n += len(b.Proposals[i].Payload) + perProposal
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

// run keeps both lanes to the peer until the context is canceled.
func (p *peer) run() {
	backoff := minBackoff
	for p.ctx.Err() == nil {
		conns, answer, err := p.dial()
		if err != nil {
			p.recordFailure(err)
			p.t.cfg.Log("cannot connect to peer",
				"peer", p.id.String(), "error", err.Error(), "retryIn", backoff.String())
			p.awaitRetry(backoff)
			backoff = min(2*backoff, maxBackoff)
			continue
		}
		backoff = minBackoff

		err = p.use(conns, answer)
		if p.ctx.Err() == nil {
			p.recordFailure(err)
			p.t.cfg.Log("connection to peer lost", "peer", p.id.String(), "error", err.Error())
			_ = wait.Sleep(p.ctx, minBackoff) // or a peer that closes every connection is dialed without a pause
		}
	}
}

// dial opens both lanes to one process of the peer.
func (p *peer) dial() (conns [lanes]net.Conn, answer hello, err error) {
	control, answer, err := p.t.dialPeer(p.ctx, kindMessages, p.id)
	if err != nil {
		return conns, hello{}, err
	}

	data, second, err := p.t.dialPeer(p.ctx, kindMessages, p.id)
	if err != nil {
		return conns, hello{}, errors.Join(err, control.Close())
	}
	// Each dial looks up the peer again. The peer may have restarted in between, and only one incarnation is reported.
	if second.Identity != answer.Identity {
		return conns, hello{}, errors.Join(errors.New("the peer has changed meanwhile"), control.Close(), data.Close())
	}
	return [lanes]net.Conn{controlLane: control, dataLane: data}, answer, nil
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

// use sends messages on new connections until one of them fails, and reports their beginning and their end. It returns
// why they have ended.
func (p *peer) use(conns [lanes]net.Conn, answer hello) error {
	if answer.unknownAddress == "" {
		p.incarnation.Store(uint64(answer.Incarnation))
	}
	p.contact.forgetRoundTrips()
	p.setConnected(true, answer) // first, or the messages with which the handler reacts would be dropped
	p.t.cfg.Handler.Connected(p.id, answer.Incarnation)

	// The first failure ends both lanes. Closing a connection is what interrupts a blocked read or write.
	group, ctx := errgroup.WithContext(p.ctx)
	for l, c := range conns {
		context.AfterFunc(ctx, func() { c.Close() })
		group.Go(func() error { return p.watch(lane(l), c) })
		group.Go(func() error { return p.write(ctx, lane(l), c, answer) })
	}
	err := group.Wait()

	p.incarnation.Store(0)
	p.setConnected(false, answer)
	p.t.cfg.Handler.Unreachable(p.id)
	return err
}

// setConnected begins with empty queues after the connections were made or lost.
func (p *peer) setConnected(up bool, answer hello) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.connected = up
	p.mu.changed = time.Now()
	p.mu.answer = answer
	p.mu.lossReported = !up // use reports the loss
	p.mu.queues = [lanes]queue{}
}

// write sends the queued messages of a lane, and its pings, until the connection fails or the context ends. A write has
// no deadline: it may take long on a slow link, and watch ends a connection that delivers nothing.
func (p *peer) write(ctx context.Context, l lane, c net.Conn, answer hello) error {
	enc := newEncoder()
	var sent []raft.Message
	ping := time.NewTimer(wait.Aligned(p.t.cfg.PingInterval))
	defer ping.Stop()

	idle := true // no wakeup since the last ping
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ping.C:
			ping.Reset(wait.Aligned(p.t.cfg.PingInterval))
			if _, err := c.Write(p.t.ping(l)); err != nil {
				return err
			}
			if idle && enc.buf.Cap() > readBufferBytes {
				enc = newEncoder() // frees the buffers that large messages have left
			}
			idle = true
		case <-p.wake[l]:
			idle = false
		}

		if l == controlLane && answer.unknownAddress != "" {
			p.verifyAddress(&answer)
		}

		msgs := p.takeQueue(l, sent)
		if err := p.flush(c, enc, msgs); err != nil {
			return err
		}

		clear(msgs) // or the reused slice would keep their payloads in memory
		sent = msgs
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
		if _, err := c.Write(enc.buf.Bytes()); err != nil {
			return err
		}

		enc.buf.Reset()
	}
	return nil
}
