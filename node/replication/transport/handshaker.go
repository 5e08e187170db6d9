package transport

import (
	"context"
	"fmt"
	"net"
	"time"

	"raftsman.dev/node/raft"
)

// handshaker performs the handshake on new connections:
//
//	dialer                                      acceptor
//	                            hello       ->  checkHello, checkIncarnation
//	checkAnswer             <-  hello           an inquiry ends here
//	                            last-seen   ->  CheckRollback, Supersedes, joinCluster
//	CheckRollback,          <-  last-seen
//	Supersedes
//
// CheckRollback tests the own volume against the peer's record, and Supersedes tests the peer against the own record.
//
// Invariant: no Raft message passes before both sides have compared the last-seen messages. Otherwise a member on a
// restored volume could vote a second time in a term before it is detected.
type handshaker struct {
	cfg     *Config
	records records
	poll    func(raft.ClusterID, raft.Question) (result PollResult, ok bool)
}

// dial performs the handshake on a connection that this member has opened. intended is the member that must answer, 0
// for any. The result is the answer, also if the other side has refused the connection. The error matches ErrRolledBack
// if it has seen a newer state of this member.
func (h *handshaker) dial(ctx context.Context, c net.Conn, kind uint8, intended raft.MemberID) (hello, error) {
	deadline := time.Now().Add(helloTimeout)
	if sooner, ok := ctx.Deadline(); ok && sooner.Before(deadline) {
		deadline = sooner
	}
	if err := c.SetDeadline(deadline); err != nil {
		return hello{}, err
	}

	self := h.cfg.Self()
	mine := hello{kind: kind, versions: h.cfg.Versions(), Identity: self, intended: intended}
	if _, err := c.Write(mine.encode()); err != nil {
		return hello{}, err
	}

	answer, err := readHello(c)
	if err != nil {
		return answer, err
	}
	if err := checkAnswer(answer, self, h.cfg.Versions(), intended); err != nil {
		return answer, err
	}
	if !isInquiry(kind) {
		if err := h.exchangeLastSeen(c, &answer); err != nil {
			return answer, err
		}
	}

	return answer, c.SetDeadline(time.Time{})
}

// answer answers the hello of a dialer, with the result of checkHello. It also sets the run ID of the dialer.
// After an error nothing may be read from the connection. It matches ErrRolledBack if the dialer has seen a newer state
// of this member.
func (h *handshaker) answer(c net.Conn, in *hello, r refusal, mayJoin bool) error {
	answer := hello{
		kind:     kindAccepted,
		versions: h.cfg.Versions(),
		Identity: h.cfg.Self(),
		intended: in.Member,
		refusal:  r,
	}
	if r != notRefused {
		answer.kind = kindRefused
	}
	if _, err := c.Write(answer.encode()); err != nil {
		return err
	}

	if r == notRefused && !isInquiry(in.kind) {
		var err error
		if r, err = h.answerLastSeen(c, in, mayJoin); err != nil {
			return err
		}
	}
	if r != notRefused {
		return fmt.Errorf("refused member %v (%s) of cluster %v, which tried to reach member %v: reason %d: %w",
			in.Member, in.Name, in.Cluster, in.intended, r, ErrHandshake)
	}
	return nil
}

// joinCluster adds this member, which has no cluster yet, to the cluster of a dialer, if a quorum of that cluster
// confirms it. A member that knows no other member can ask only the dialer, and joins.
func (h *handshaker) joinCluster(cluster raft.ClusterID) refusal {
	result, ok := h.poll(cluster, raft.Question{Report: raft.ReportAdded})
	if !result.Confirmed && !result.alone {
		if ok {
			h.cfg.Warn("not joining a cluster yet: no quorum confirms that it has added this member",
				"cluster", cluster.String(),
				"next", "if this repeats, check that --initial-cluster or --discover points to one of its members")
		}
		return refusedCluster
	}

	if err := h.cfg.Handler.Join(cluster); err != nil {
		return refusedCluster
	}
	return notRefused
}

// exchangeLastSeen exchanges last-seen messages with a peer that has accepted the hello of this member, and sets the
// run ID of the peer in answer. After an error nothing more may be sent on the connection.
func (h *handshaker) exchangeLastSeen(c net.Conn, answer *hello) error {
	self := h.cfg.Self()
	known := h.records.of(answer.Member)
	mine := lastSeen{RunID: self.RunID, Record: known}
	if _, err := c.Write(mine.encode()); err != nil {
		return err
	}

	theirs, err := h.readLastSeenOf(c, &answer.Identity)
	if err != nil {
		return err
	}
	if theirs.Refusal != notRefused {
		answer.kind, answer.refusal = kindRefused, theirs.Refusal
		return checkAnswer(*answer, self, h.cfg.Versions(), answer.Member)
	}
	if known.Supersedes(answer.Identity) {
		return fmt.Errorf(
			"%w: member %v (%s) runs incarnation %d on an older copy of its volume, because incarnation %d has been seen before",
			ErrHandshake, answer.Member, answer.Name, answer.Incarnation, known.Incarnation)
	}

	return nil
}

// answerLastSeen exchanges last-seen messages with a dialer whose hello this member has accepted. This member answers
// last and has both last-seen messages. It therefore decides here whether to refuse the dialer, or whether to join its
// cluster if mayJoin is set. After an error nothing more may be sent or read on the connection.
func (h *handshaker) answerLastSeen(c net.Conn, in *hello, mayJoin bool) (refusal, error) {
	if _, err := h.readLastSeenOf(c, &in.Identity); err != nil {
		return notRefused, err
	}

	// A member joins only here, after both comparisons, because joining is durable. A volume from before the member
	// joined looks like a new member's volume: only the dialer's record shows that it has voted since.
	mine := lastSeen{RunID: h.cfg.Self().RunID, Record: h.records.of(in.Member)}
	switch {
	case mine.Record.Supersedes(in.Identity):
		mine.Refusal = refusedRollback
	case mayJoin:
		mine.Refusal = h.joinCluster(in.Cluster)
	}

	_, err := c.Write(mine.encode())
	return mine.Refusal, err
}

// readLastSeenOf reads the last-seen message of a peer and sets its run ID. The error matches ErrRolledBack if the peer
// has seen a newer state of this member than its volume holds.
func (h *handshaker) readLastSeenOf(c net.Conn, peer *Identity) (lastSeen, error) {
	theirs, err := readLastSeen(c)
	if err != nil {
		return theirs, err
	}
	peer.RunID = theirs.RunID
	if err := theirs.Record.CheckRollback(h.cfg.Self(), h.cfg.DiskState); err != nil {
		return theirs, fmt.Errorf("member %v (%s) reports a newer state of this member: %w",
			peer.Member, peer.Name, err)
	}
	return theirs, nil
}
