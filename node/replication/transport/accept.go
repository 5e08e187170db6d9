package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/wait"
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
			if wait.Sleep(t.ctx, minBackoff) != nil {
				return
			}
			continue
		}

		if !t.track(c, true) {
			c.Close()
			continue
		}

		t.wg.Go(func() {
			defer t.track(c, false)
			defer c.Close()
			err := t.serve(c)
			switch {
			case err == nil || t.ctx.Err() != nil || errors.Is(err, io.EOF):
			case errors.Is(err, ErrFrame):
				t.cfg.Warn("peer connection closed after invalid input",
					"from", c.RemoteAddr().String(), "error", err.Error())
			default:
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
	if r == notRefused && in.kind != kindIdentity && t.handshaker.records.of(in.Member).Boot != in.Boot {
		boot := t.bootAtKnownAddress(in.Member)
		switch {
		case boot == in.Boot:
		case boot != 0:
			r, adopt = refusedDuplicate, false
		case t.inMembership(in.Member) && in.Boot > raft.Boot(time.Now().Add(maxBootLead).UnixMilli()):
			return fmt.Errorf("member %v (%s) does not answer at a known address, and its boot %d is in the future: "+
				"check the clocks and its address in the membership: %w", in.Member, in.Name, in.Boot, ErrFrame)
		}
	}

	if err := t.handshaker.answer(c, &in, r, adopt); err != nil {
		if errors.Is(err, ErrRolledBack) {
			// If the claim is true, a handshake of the poll isolates this member. If no other member answers, two kinds
			// of member believe the dialer: one without a cluster has no data to lose, and an only voter would serve
			// clients on its own.
			result, _ := t.pollForDialer(in.Cluster, raft.Question{Claim: raft.ClaimRolledBack})
			if result.alone && (adopt || isOnlyVoter(t.ctx, t.cfg.Self().Member, t.cfg.Handler)) {
				t.handleRefusal(hello{}, err)
			}
		}
		return err
	}

	if err := c.SetDeadline(time.Time{}); err != nil {
		return err
	}

	switch in.kind {
	case kindMessages:
		return t.readMessages(c, in.Identity)
	case kindQuestion:
		return answerQuestion(t.ctx, c, in.Member, t.cfg.Handler)
	case kindSnapshot:
		return t.receiveSnapshot(c, in)
	case kindRequests:
		return t.serveRequests(c, in)
	}

	return nil
}

// bootAtKnownAddress returns the boot of a member that answers at its address in the membership, or at the last one
// that worked. It returns 0 if the member does not answer there, because it has moved or is restarting.
func (t *Transport) bootAtKnownAddress(id raft.MemberID) raft.Boot {
	ctx, cancel := context.WithTimeout(t.ctx, identityTimeout)
	defer cancel()

	last, hints, _ := t.addresses(id)
	for _, address := range append(slices.Clone(hints), last) {
		if address == "" {
			continue
		}
		if identity, err := t.RequestIdentity(ctx, address); err == nil && identity.Member == id {
			return identity.Boot
		}
	}

	return 0
}

// addSender records which member sends messages on an accepted connection. While the connection is open, this member
// keeps a sending side towards that member, so that it can answer even if the membership does not contain that member
// yet. It returns that side, or nil if the sender is not accepted.
func (t *Transport) addSender(c net.Conn, from Identity) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed || (t.mu.peers[from.Member] == nil && len(t.mu.peers) >= maxNonMembers) {
		return nil
	}
	t.mu.conns[c] = from.Member
	p := t.ensureLocked(from.Member)
	p.reported = from.Address
	return p
}

// Disconnect closes the connections on which a member sends messages to this one.
func (t *Transport) Disconnect(from raft.MemberID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c, id := range t.mu.conns {
		if id == from {
			c.Close()
		}
	}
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
