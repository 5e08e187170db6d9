package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"raftsman.dev/node/raft"
)

// accept accepts connections until the listener is closed.
func (t *Transport) accept() {
	for {
		c, err := t.cfg.Listener.Accept()
		if err != nil {
			if t.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			t.cfg.Log("cannot accept a peer connection", "error", err.Error())
			if !pause(t.ctx, minBackoff) {
				return
			}
			continue
		}
		if t.cfg.ServerTLS != nil {
			c = tls.Server(c, t.cfg.ServerTLS)
		}
		if !t.track(c, true) {
			c.Close()
			return
		}
		t.wg.Go(func() {
			defer t.track(c, false)
			defer c.Close()
			if err := t.serve(c); err != nil && t.ctx.Err() == nil && !errors.Is(err, io.EOF) {
				t.cfg.Log("peer connection failed", "from", c.RemoteAddr().String(), "error", err.Error())
			}
		})
	}
}

// track adds an accepted connection, or removes it once it is closed. It returns false if the transport is closed.
func (t *Transport) track(c net.Conn, open bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed {
		return false
	}
	if open {
		t.mu.conns[c] = 0
	} else {
		delete(t.mu.conns, c)
		t.sweepLocked()
	}
	return true
}

// serve answers the handshake of an accepted connection and reads it to its end.
func (t *Transport) serve(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	in, err := readHello(c)
	if err != nil {
		return err
	}
	r, adopt := checkHello(t.cfg.Self(), t.cfg.supported, in)
	if r == notRefused && in.kind != kindIdentity && t.isDuplicate(in.Identity) {
		r, adopt = refusedDuplicate, false
	}
	if err := t.handshaker.answer(c, &in, r, adopt); err != nil {
		if errors.Is(err, ErrRolledBack) {
			t.reportRollback(err)
		}
		return err
	}
	if err := c.SetDeadline(time.Time{}); err != nil {
		return err
	}
	switch in.kind {
	case kindMessages:
		return t.readMessages(c, in)
	case kindSnapshot:
		return t.receiveSnapshot(c, in)
	case kindRequests:
		return t.serveRequests(c, in)
	}
	return nil
}

// isDuplicate reports whether the dialer runs on a copy of the data of a member: another boot of that member answers
// at its expected address, which is one in the membership or the last one that worked. It checks only boots that it has not
// seen yet. If no member answers there, the member has moved or is restarting.
func (t *Transport) isDuplicate(dialer Identity) bool {
	if t.handshaker.records.of(dialer.Member).Boot == dialer.Boot {
		return false
	}
	ctx, cancel := context.WithTimeout(t.ctx, identityTimeout)
	defer cancel()
	last, hints, _ := t.addresses(dialer.Member)
	for _, address := range append(slices.Clone(hints), last) {
		if address == "" {
			continue
		}
		if identity, err := t.RequestIdentity(ctx, address); err == nil && identity.Member == dialer.Member {
			return identity.Boot != dialer.Boot
		}
	}
	return false
}

// readMessages passes the messages of a peer to the handler, in batches of what has already arrived.
func (t *Transport) readMessages(c net.Conn, in hello) error {
	if !t.addSender(c, in.Identity) {
		return fmt.Errorf("member %v is not in the membership, and the limit of such connections is reached: %w", in.Member, ErrHandshake)
	}
	self := t.cfg.Self().Member
	br := bufio.NewReaderSize(c, 64<<10)
	dec := newDecoder()
	for {
		var batch []raft.Message
		for len(batch) == 0 || br.Buffered() >= frameHeader && len(batch) < 256 {
			kind, body, err := readFrame(br)
			if err != nil {
				return err
			}
			m, known, err := dec.message(kind, body)
			if err != nil {
				return err
			}
			if known {
				m.From, m.To = in.Member, self
				batch = append(batch, m)
			}
		}
		if t.ctx.Err() != nil {
			return t.ctx.Err()
		}
		var committed raft.Index
		var at raft.Term
		if t.cfg.Committed != nil {
			committed, at = t.cfg.Committed()
		}
		t.handshaker.records.update(in.Identity, batch, committed, at)
		t.cfg.Handler.Receive(batch)
	}
}

// addSender records which member sends messages on an accepted connection. While the connection is open, this member keeps a
// sending side towards that member, so that it can answer even if the membership does not contain that member yet.
func (t *Transport) addSender(c net.Conn, from Identity) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed || t.mu.peers[from.Member] == nil && len(t.mu.peers) >= maxNonMembers {
		return false
	}
	t.mu.conns[c] = from.Member
	t.ensureLocked(from.Member).reported = from.Address
	return true
}

// deadlineConn is a connection on which a read or write fails after streamTimeout without progress.
type deadlineConn struct{ net.Conn }

func (p deadlineConn) Read(b []byte) (int, error) {
	if err := p.SetReadDeadline(time.Now().Add(streamTimeout)); err != nil {
		return 0, err
	}
	return p.Conn.Read(b)
}

func (p deadlineConn) Write(b []byte) (int, error) {
	if err := p.SetWriteDeadline(time.Now().Add(streamTimeout)); err != nil {
		return 0, err
	}
	return p.Conn.Write(b)
}
