package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/wait"
)

// peer sends messages to one other member. It has two connections, called lanes, each with a bounded queue and a
// goroutine that drains the queue. A connection starts with a handshake, in which each side sends a "hello" with its
// identity, including its incarnation. The handler is the transport's user, which is told when the peer is connected or
// unreachable.
//
// The run method cycles through these states:
//
//	dialing     messages are dropped, and the handler is notified once
//	connected   messages are queued, but heartbeats are dropped while the data lane is stalled (ping.go)
//	waiting     the backoff after a failed dial or a lost connection; messages are dropped as while dialing
//
// Invariant: no queued message outlives its connection. After an outage, the peer receives current messages from the
// Raft core instead of a backlog of outdated ones.
type peer struct {
	t      *Transport
	id     raft.MemberID
	ctx    context.Context
	cancel context.CancelFunc
	wake   [lanes]chan struct{}
	dialed chan struct{} // signaled when the peer connects to this member

	incarnation atomic.Uint64      // the result of verifiedIncarnation
	stalled     [lanes]atomic.Bool // set while a lane's pings go unanswered
	metrics     peerMetrics
	contact     contactRecord // round-trip times of the pings

	// Guarded by the transport's lock.
	isMember        bool     // whether the peer is in the membership
	hints           []string // its addresses in the membership
	reportedAddress string   // the address in its own hello, which is not trusted
	movedTo         string   // where it has connected from while no known address answered; see recordMove

	mu struct {
		sync.Mutex
		connected    bool
		changed      time.Time // when connected last changed
		failure      string    // why the last dial or connection failed
		incompatible bool      // whether that failure was a VersionError
		obstacle     Obstacle  // the kind of failure of the last dial
		occupant     Occupant  // another member that answered the last dial, if any
		answer       hello     // the peer's hello in the last successful dial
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

// queue holds the messages that are waiting to be sent on a lane.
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

// status returns the peer's status. The caller fills in Inbound and Address.
func (p *peer) status() PeerStatus {
	p.mu.Lock()
	defer p.mu.Unlock()

	s := PeerStatus{
		ID:         p.id,
		Connected:  p.mu.connected,
		Verified:   p.verifiedIncarnation() != 0,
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

// recordFailure records why a dial or a connection failed.
func (p *peer) recordFailure(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	dial, _ := errors.AsType[dialError](err)
	p.mu.obstacle = dial.obstacle
	p.mu.occupant = dial.occupant

	cause, incompatible := errors.AsType[VersionError](err)
	if incompatible {
		err = cause // omit the list of addresses that were tried
	}
	p.mu.failure = outcome.OneLine(err).Error()
	p.mu.incompatible = incompatible
}

// verifiedIncarnation returns the peer's incarnation while this member is connected to the peer at a known address (one
// from the membership or from discovery). Otherwise it returns 0.
func (p *peer) verifiedIncarnation() raft.Incarnation { return raft.Incarnation(p.incarnation.Load()) }

// send queues messages. If the lane's queue already holds maxBytes, or the peer is not connected, send drops the
// messages and notifies the handler.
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

// enqueue adds each message to its lane's queue if there is room, and returns the number queued for each lane. notify
// reports whether the caller must notify the handler of dropped messages.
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
			// Drop the heartbeat. A leader that cannot deliver entries must not keep its followers from electing
			// another leader.
		case isFull:
			notify = true // on every overflow, because each one loses more messages
		default:
			q.msgs = append(q.msgs, *m)
			q.bytes += messageBytes(m)
			queued[l]++
		}
	}
	return queued, notify
}

// takeQueue removes and returns the queued messages of lane l. The new queue reuses the backing array of sent.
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

// messageBytes estimates the size of a message, for enforcing the queue limit.
func messageBytes(m *raft.Message) int {
	const perMessage, perProposal = 64, 16 // overhead in addition to the payloads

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

// run keeps both lanes connected, redialing as needed, until the peer's context is canceled.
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
			_ = wait.Sleep(p.ctx, minBackoff) // avoid a busy loop if the peer closes every connection
		}
	}
}

// dial opens both lanes, and verifies that they lead to the same process.
func (p *peer) dial() (conns [lanes]net.Conn, answer hello, err error) {
	control, answer, err := p.t.dialPeer(p.ctx, kindMessages, p.id)
	if err != nil {
		return conns, hello{}, err
	}

	data, second, err := p.t.dialPeer(p.ctx, kindMessages, p.id)
	if err != nil {
		return conns, hello{}, errors.Join(err, control.Close())
	}
	// The peer may have restarted between the two dials, but only one incarnation can be reported to the handler.
	if second.Identity != answer.Identity {
		return conns, hello{}, errors.Join(errors.New("the peer has changed meanwhile"), control.Close(), data.Close())
	}
	return [lanes]net.Conn{controlLane: control, dataLane: data}, answer, nil
}

// awaitRetry waits until the backoff has elapsed or the peer connects to this member, which a peer does at startup.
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

// use sends messages on the new connections until one of them fails, and returns that failure. It notifies the handler
// when the connections come up and when they go down.
func (p *peer) use(conns [lanes]net.Conn, answer hello) error {
	if answer.unknownAddress == "" { // the address is trusted; otherwise verifyAddress does this later
		p.incarnation.Store(uint64(answer.Incarnation))
	}
	p.contact.forgetRoundTrips()
	p.setConnected(true, answer) // before Connected, or the handler's first messages would be dropped
	p.t.cfg.Handler.Connected(p.id, answer.Incarnation)

	// On each lane, write sends messages and pings, and watch reads the replies to the pings. The first failure closes
	// both connections, which interrupts any blocked read or write.
	group, ctx := errgroup.WithContext(p.ctx)
	for l, c := range conns {
		context.AfterFunc(ctx, func() { c.Close() })
		group.Go(func() error { return p.watch(lane(l), c) })
		group.Go(func() error { return p.write(ctx, lane(l), c) })
	}
	if answer.unknownAddress != "" {
		group.Go(func() error { return p.verifyAddress(ctx, answer) })
	}
	err := group.Wait()

	p.incarnation.Store(0)
	p.setConnected(false, answer)
	p.t.cfg.Handler.Unreachable(p.id)
	return err
}

// setConnected records that the connections were established or lost, and empties the queues.
func (p *peer) setConnected(up bool, answer hello) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.connected = up
	p.mu.changed = time.Now()
	p.mu.answer = answer
	p.mu.lossReported = !up // the caller, use, reports the loss to the handler
	p.mu.queues = [lanes]queue{}
}

// write sends the queued messages and the pings of lane l until the connection fails or ctx is canceled. Writes have no
// deadline, because they may take long on a slow link. A connection that delivers nothing is detected by watch.
func (p *peer) write(ctx context.Context, l lane, c net.Conn) error {
	// Measure the peer's clock at once, so that the first writes after a start get a time.
	if l == controlLane {
		if _, err := c.Write(p.t.timeRequest()); err != nil {
			return err
		}
	}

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
				enc = newEncoder() // free the buffers that large messages have grown
			}
			idle = true
		case <-p.wake[l]:
			idle = false
		}

		msgs := p.takeQueue(l, sent)
		if err := p.flush(c, enc, msgs); err != nil {
			return err
		}

		clear(msgs) // otherwise the reused slice would keep the payloads in memory
		sent = msgs
	}
}

// flush encodes and sends messages. It uses a single Write call unless they exceed maxWriteBytes.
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
