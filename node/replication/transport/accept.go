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
	"raftsman.dev/node/version"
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

		if !t.track(c) {
			c.Close()
			continue
		}
		t.wg.Go(func() { t.serveAndClose(c) })
	}
}

// serveAndClose serves an accepted connection, and logs why it has failed.
func (t *Transport) serveAndClose(c net.Conn) {
	defer t.untrack(c)
	defer c.Close()

	err := t.serve(c)
	if err == nil || t.ctx.Err() != nil || errors.Is(err, io.EOF) {
		return
	}

	from := c.RemoteAddr().String()
	if tooNew, ok := errors.AsType[version.UnsupportedError](err); ok {
		t.cfg.Warn("this member is too old for an entry that finalizes an upgrade",
			"from", from, "error", tooNew.Error())
		_ = wait.Sleep(t.ctx, maxBackoff) // the peer sends it again as soon as the connection is closed
		return
	}
	if errors.Is(err, ErrFrame) {
		t.cfg.Warn("peer connection closed after invalid input", "from", from, "error", err.Error())
		return
	}
	t.cfg.Log("peer connection failed", "from", from, "error", err.Error())
}

// track adds an accepted connection, so that Isolate closes it. It returns false if that has happened already.
func (t *Transport) track(c net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.mu.closed {
		return false
	}
	t.mu.conns[c] = 0
	return true
}

// untrack removes an accepted connection that is closed.
func (t *Transport) untrack(c net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.mu.closed {
		return
	}
	delete(t.mu.conns, c)
	t.sweepLocked()
}

// serve answers the handshake of an accepted connection and reads it to its end.
func (t *Transport) serve(c net.Conn) error {
	in, err := t.acceptHandshake(c)
	if err != nil {
		return err
	}

	switch in.kind {
	case kindMessages:
		return t.readMessages(c, in.Identity)
	case kindQuestion:
		return answerQuestion(t.ctx, c, in.Member, t.cfg.Handler)
	case kindDescription:
		t.redial(in.Address)
		return t.describe(c)
	case kindSnapshot:
		return t.receiveSnapshot(c, in)
	case kindRequests:
		return t.serveRequests(c, in)
	}
	return nil
}

// acceptHandshake answers the handshake of a dialer and returns its hello. After an error nothing may be read from the
// connection.
func (t *Transport) acceptHandshake(c net.Conn) (hello, error) {
	if err := c.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return hello{}, err
	}
	in, err := readHello(c)
	if err != nil {
		return hello{}, err
	}

	r, mayJoin := checkHello(t.cfg.Self(), t.cfg.Versions(), in)
	if r == refusedMember {
		t.recordCaller(in)
	}
	if in.kind == kindDescription {
		t.recordInquirer(in)
	}
	if r == notRefused && !isInquiry(in.kind) {
		r, err = t.checkIncarnation(in.Identity)
		if err != nil {
			return hello{}, err
		}
	}

	err = t.handshaker.answer(c, &in, r, mayJoin)
	if errors.Is(err, ErrRolledBack) {
		t.checkRollbackReport(in.Cluster, mayJoin, err)
	}
	if err != nil {
		return hello{}, err
	}
	return in, c.SetDeadline(time.Time{})
}

// checkIncarnation verifies the incarnation of a dialer, unless it is the recorded incarnation. A restarted member and a copy of a running
// member send the same hello: a known ID with a later incarnation. They differ in who answers at the member's known address:
//
//	dialer   answers there
//	incarnation 6   incarnation 6          a restart: accepted
//	incarnation 6   incarnation 5          a copy, and the original still runs: refusedDuplicate
//	incarnation 6   no member       the member has moved: accepted, unless the incarnation is too far ahead (ErrFrame)
//
// Accepting the copy would lock out the original, because the core drops messages of an earlier incarnation.
func (t *Transport) checkIncarnation(dialer Identity) (refusal, error) {
	if t.handshaker.records.of(dialer.Member).Incarnation == dialer.Incarnation {
		return notRefused, nil
	}

	answering := t.incarnationAtKnownAddress(dialer.Member)
	if answering == dialer.Incarnation {
		return notRefused, nil
	}
	if answering != 0 {
		return refusedDuplicate, nil
	}

	// An incarnation is about the time of the start in milliseconds. An incarnation far in the future would lock out all real starts.
	latest := raft.Incarnation(time.Now().Add(maxIncarnationLead).UnixMilli())
	if t.inMembership(dialer.Member) && dialer.Incarnation > latest {
		return notRefused, fmt.Errorf("member %v (%s) does not answer at a known address, "+
			"and its incarnation %d is in the future: check the clocks and its address in the membership: %w",
			dialer.Member, dialer.Name, dialer.Incarnation, ErrFrame)
	}
	return notRefused, nil
}

// checkRollbackReport polls the other members because a dialer reports that this member's volume was rolled back. If
// the report is true, a handshake of the poll isolates this member.
func (t *Transport) checkRollbackReport(cluster raft.ClusterID, unjoined bool, report error) {
	result, _ := t.pollForDialer(cluster, raft.Question{Report: raft.ReportRolledBack})
	if !result.alone {
		return
	}

	// No other member answers. Two kinds of member then believe the dialer: one without a cluster has no data to lose,
	// and an only voter would serve clients on its own.
	if unjoined || isOnlyVoter(t.ctx, t.cfg.Self().Member, t.cfg.Handler) {
		t.handleRefusal(hello{}, report)
	}
}

// incarnationAtKnownAddress returns the incarnation of a member that answers at its address in the membership, or at the last one
// that worked. It returns 0 if the member does not answer there, because it has moved or is restarting.
func (t *Transport) incarnationAtKnownAddress(id raft.MemberID) raft.Incarnation {
	ctx, cancel := context.WithTimeout(t.ctx, identityTimeout)
	defer cancel()

	last, hints, _ := t.addresses(id)
	for _, address := range append(slices.Clone(hints), last) {
		if address == "" {
			continue
		}
		if identity, err := t.RequestIdentity(ctx, address); err == nil && identity.Member == id {
			return identity.Incarnation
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

	tooMany := t.mu.peers[from.Member] == nil && len(t.mu.peers) >= maxNonMembers
	if t.mu.closed || tooMany {
		return nil
	}

	t.mu.conns[c] = from.Member
	p := t.ensureLocked(from.Member)
	p.assignedAddress = from.Address
	p.endBackoff()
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
