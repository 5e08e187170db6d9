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
	maxBatch        = 256
	// maxUnconfirmedTerm bounds the term that a member accepts if it can ask no other member.
	maxUnconfirmedTerm = 1 << 48
)

// receiver is the receiving side of one connection for messages.
type receiver struct {
	t    *Transport
	peer *peer
	conn *pongingConn
	in   *bufio.Reader
	dec  *decoder
	from Identity
	self raft.MemberID

	verified      bool       // this member has connected to this boot of the sender at a known address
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
	defer func() {
		t.budget.Release(r.reserved)
		if boot := p.verifiedBoot(); !r.verified && boot != 0 && boot != from.Boot {
			t.cfg.Handler.Connected(from.Member, boot) // a false boot must not lock out the real member
		}
		if r.verified {
			t.wg.Go(func() { t.reportIfStopped(from, &p.contact) })
		}
	}()

	for {
		batch, err := r.readBatch()
		if err != nil {
			return err
		}
		r.verified = r.verified || p.verifiedBoot() == from.Boot
		if err := r.deliver(batch); err != nil {
			return err
		}
	}
}

// reportIfStopped finds out why the connection of a peer has ended, and calls Handler.PeerStopped if that process no
// longer answers at its address. A timeout proves nothing: the network may be slow.
func (t *Transport) reportIfStopped(peer Identity, contact *contactRecord) {
	ctx, cancel := context.WithTimeout(t.ctx, identityTimeout)
	defer cancel()

	address, _, _ := t.addresses(peer.Member)
	answer, err := t.RequestIdentity(ctx, address)
	runs := err == nil && answer.Member == peer.Member && answer.Boot == peer.Boot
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

// admitFrame waits for the header of the next frame, reserves memory for the frame, and sets its deadline. A frame that
// needs a reservation ends its batch, so a receiver never waits for the budget while it holds a part of it.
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
		need := min(size, r.t.cfg.ReceiveBytes)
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

// checkAndRecord checks the boots and terms of messages, and records the durable state that they report.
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
		if m.FromBoot == r.from.Boot {
			r.seen.RecordMessage(m, committed, term)
		}
	}

	if r.verified {
		// A term counts once this member has reached it. The real member may never reach the term of a message which
		// the core ignores, and would be taken for a rollback after its next start.
		reported := r.seen.Reported
		reported.Term = min(reported.Term, term)
		r.t.handshaker.records.update(r.from, reported)
	}
	return nil
}

// checkJumps bounds the boot and the term of a message. own is the term of this member.
func (r *receiver) checkJumps(m *raft.Message, own raft.Term) error {
	if m.FromBoot > r.from.Boot {
		return fmt.Errorf("member %v sends a message of boot %d on a connection of boot %d: %w",
			m.From, m.FromBoot, r.from.Boot, ErrFrame)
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
