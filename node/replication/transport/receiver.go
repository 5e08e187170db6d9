package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"raftsman.dev/node/raft"
)

const (
	// readBufferBytes is the read buffer of a connection. Frames that fit into it are not charged to
	// Config.ReceiveBytes, so that heartbeats and votes never wait for the budget.
	readBufferBytes = 64 << 10
	// maxBatch bounds the messages of one Handler.Receive.
	maxBatch = 256
	// maxUnconfirmedTerm bounds the term that a member accepts if it can ask no other member. Terms never fall, so a
	// term near the largest valid term would end all elections. This bound leaves nearly all terms unused.
	maxUnconfirmedTerm = 1 << 48
)

// receiver is the receiving side of one connection for messages.
//
// Handler.Receive only queues, so a fast sender could fill the memory. The receiver therefore stops reading until the
// handler has caught up, and TCP passes this backpressure on to the sender:
//
//	frame    unhandled   reserved
//	40 KiB   40 KiB      0          passed on
//	40 KiB   80 KiB      0          passed on; more than readBufferBytes, so wait for the handler
//	1 MiB    1 MiB       1 MiB      wait for the budget, read, pass on, wait for the handler, release
//
// Invariant: a receiver never waits for the budget while it holds a part of it. Otherwise receivers could wait for each
// other. This holds because a frame with a reservation exceeds readBufferBytes, and so ends its batch.
type receiver struct {
	t    *Transport
	peer *peer
	conn *pongingConn
	in   *bufio.Reader
	dec  *decoder
	from Identity
	self raft.MemberID

	verified      bool       // this member has connected to this incarnation of the sender at a known address
	seen          PeerRecord // what the messages of this connection report
	confirmedTerm raft.Term  // the highest term that a poll has confirmed
	unhandled     int64      // bytes read since the last Handler.AwaitReceived
	reserved      int64      // of the transport's budget
}

// readMessages passes the messages of a peer to the handler, in batches of what has already arrived.
func (t *Transport) readMessages(c net.Conn, from Identity) error {
	p := t.addSender(c, from)
	if p == nil {
		return fmt.Errorf("member %v is not in the membership, and the limit of such connections is reached: %w",
			from.Member, ErrHandshake)
	}
	t.cfg.Handler.Accepted(p.id)

	conn := &pongingConn{Conn: c, peer: p, lastPong: time.Now()}
	r := receiver{
		t:    t,
		peer: p,
		conn: conn,
		in:   bufio.NewReaderSize(conn, readBufferBytes),
		dec:  newDecoder(),
		from: from,
		self: t.cfg.Self().Member,
	}
	defer r.finish()

	for {
		batch, err := r.readBatch()
		if err != nil {
			return err
		}
		// The connection in the other direction may come later than the first messages.
		r.verified = r.verified || p.verifiedIncarnation() == from.Incarnation
		if err := r.deliver(batch); err != nil {
			return err
		}
	}
}

// finish runs when the connection has ended, after the last Handler.Receive.
func (r *receiver) finish() {
	t := r.t
	t.budget.Release(r.reserved)
	if r.verified {
		t.wg.Go(func() { t.reportIfStopped(r.from, &r.peer.contact) })
		return
	}

	// The messages may have raised the peer's incarnation in the core to a false value. The core would then drop all messages
	// of the real member, so it gets the verified incarnation again.
	if incarnation := r.peer.verifiedIncarnation(); incarnation != 0 && incarnation != r.from.Incarnation {
		t.cfg.Handler.Connected(r.from.Member, incarnation)
	}
}

// reportIfStopped finds out why the connection of a peer has ended, and calls Handler.PeerStopped if that process no
// longer answers at its address. A timeout proves nothing: the network may be slow.
func (t *Transport) reportIfStopped(peer Identity, contact *contactRecord) {
	ctx, cancel := context.WithTimeout(t.ctx, identityTimeout)
	defer cancel()

	address, _, _ := t.addresses(peer.Member)
	answer, err := t.RequestIdentity(ctx, address)
	runs := err == nil && answer.Member == peer.Member && answer.Incarnation == peer.Incarnation
	timedOut := ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
	if !runs && !timedOut {
		contact.recordStop()
		t.cfg.Handler.PeerStopped(peer.Member)
	}
}

// readBatch waits for a frame, and reads those that have arrived with it. The result may be empty.
func (r *receiver) readBatch() (batch []raft.Message, err error) {
	if err := r.conn.SetReadDeadline(time.Now().Add(r.t.cfg.idleTimeout)); err != nil {
		return nil, err
	}

	for {
		if err := r.admitFrame(); err != nil {
			return nil, err
		}
		kind, body, err := readFrame(r.in)
		if err != nil {
			return nil, err
		}

		m, known, err := r.dec.message(kind, body)
		if err != nil {
			return nil, err
		}
		if known {
			m.From, m.To = r.from.Member, r.self
			batch = append(batch, m)
			r.peer.metrics.receivedBytes.Add(uint64(frameHeader + len(body)))
		} else if err := r.conn.answerPing(kind, body); err != nil {
			return nil, err
		}

		nextArrived := r.in.Buffered() >= frameHeader
		full := len(batch) >= maxBatch || r.unhandled > readBufferBytes
		if !nextArrived || full {
			return batch, r.t.ctx.Err()
		}
	}
}

// admitFrame waits for the header of the next frame, reserves memory for the frame, and sets its deadline. Without the
// deadline, a sender that stops within a frame would keep the reservation from all other peers.
func (r *receiver) admitFrame() error {
	head, err := r.in.Peek(frameHeader)
	if err != nil {
		return err
	}

	size := frameHeader + int64(bodyLength(head))
	r.unhandled += size
	if size <= int64(r.in.Buffered()) {
		return nil
	}

	deadline := time.Now().Add(r.t.cfg.frameTimeout)
	if size > readBufferBytes {
		ctx, cancel := context.WithDeadline(r.t.ctx, deadline)
		defer cancel()
		need := min(size, r.t.cfg.ReceiveBytes) // more than the whole budget would never be granted
		if err := r.t.budget.Acquire(ctx, need); err != nil {
			return fmt.Errorf("wait for memory for a frame of %d bytes: %w", size, err)
		}
		r.reserved = need
	}

	return r.conn.SetReadDeadline(deadline)
}

// deliver checks a batch and passes it to the handler. It waits for the handler once enough bytes have been passed.
func (r *receiver) deliver(batch []raft.Message) error {
	if len(batch) > 0 {
		if err := r.checkAndRecord(batch); err != nil {
			return err
		}
		if err := r.t.cfg.Handler.Receive(batch); err != nil {
			return fmt.Errorf("%w: %w", ErrFrame, err)
		}
	}
	if r.unhandled <= readBufferBytes {
		return nil
	}

	err := r.t.cfg.Handler.AwaitReceived(r.t.ctx)
	r.dec.reset()
	r.t.budget.Release(r.reserved)
	r.unhandled, r.reserved = 0, 0
	return err
}

// checkAndRecord checks the incarnations and terms of messages, and records the durable state that they report.
func (r *receiver) checkAndRecord(batch []raft.Message) error {
	var committed raft.Index
	var term raft.Term
	if r.t.cfg.Committed != nil {
		committed, term = r.t.cfg.Committed()
	}

	for i := range batch {
		m := &batch[i]
		if err := r.checkJumps(m, term); err != nil {
			return err
		}
		if m.FromIncarnation == r.from.Incarnation { // the handshake has checked no other incarnation
			r.seen.RecordMessage(m, committed, term)
		}
	}

	// An unverified sender is not recorded: a false report would make the real member stop as rolled back.
	if r.verified {
		// A term counts once this member has reached it. The real member may never reach the term of a message which
		// the core ignores, and would be taken for a rollback after its next start.
		reported := r.seen.Reported
		reported.Term = min(reported.Term, term)
		r.t.handshaker.records.update(r.from, reported)
	}
	return nil
}

// checkJumps bounds the incarnation and the term of a message, because the core adopts higher values of both. own is the term
// of this member. A term far above it is still correct if this member was away for long, so the others are asked.
func (r *receiver) checkJumps(m *raft.Message, own raft.Term) error {
	if m.FromIncarnation > r.from.Incarnation {
		return fmt.Errorf("member %v sends a message of incarnation %d on a connection of incarnation %d: %w",
			m.From, m.FromIncarnation, r.from.Incarnation, ErrFrame)
	}
	if m.Term <= max(own+raft.MaxTermJump, r.confirmedTerm) {
		return nil
	}

	result, ok := r.t.pollForDialer(r.from.Cluster, raft.Question{Report: raft.ReportTerm, Term: m.Term})
	plausible := ok && !result.Denied && m.Term < maxUnconfirmedTerm
	if result.Supported || plausible {
		r.confirmedTerm = m.Term
		return nil
	}

	return fmt.Errorf("member %v sends term %d to a member in term %d, and no member confirms it: %w",
		m.From, m.Term, own, ErrFrame)
}
