package runner

import (
	"context"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
)

// Peers adapts a Runner for the transport. Its methods pass input from other members to the replica.
type Peers struct{ *Runner }

// Receive passes messages to the replica. If any message is invalid, it passes none of them, and returns the error from
// replica.CheckMessage.
func (p Peers) Receive(msgs []raft.Message) error {
	for i := range msgs {
		if err := replica.CheckMessage(&msgs[i], p.disk.Store.SupportedVersions()); err != nil {
			return err
		}
	}
	p.inbox.put(func(a *arrivals) { a.messages = append(a.messages, msgs...) })
	return nil
}

// AwaitReceived waits until the replica has processed the messages from all earlier calls of Receive. The error is
// outcome.ErrStopped or the context's error.
func (p Peers) AwaitReceived(ctx context.Context) error {
	return p.runOnMainLoop(ctx, func(*replica.Replica) {})
}

// Connected reports that this member has connected to the given incarnation of a peer.
func (p Peers) Connected(peer raft.MemberID, incarnation raft.Incarnation) {
	p.inbox.call(func(x *replica.Replica) { x.Connected(peer, incarnation) })
}

// Accepted reports a new connection from a peer.
func (p Peers) Accepted(peer raft.MemberID) {
	p.inbox.call(func(x *replica.Replica) { x.Accepted(peer) })
}

// Unreachable reports that the connection to a peer has failed or was lost.
func (p Peers) Unreachable(peer raft.MemberID) {
	p.inbox.call(func(x *replica.Replica) {
		p.activity.Unreachable(peer)
		x.Unreachable(peer)
	})
}

// PeerStopped reports that a peer's process seems to have exited. The replica receives this report after the messages
// from all earlier calls of Receive.
func (p Peers) PeerStopped(peer raft.MemberID) {
	p.inbox.call(func(x *replica.Replica) { x.PeerStopped(peer) })
}

// Answer answers a peer's question. The error is outcome.ErrStopped or the context's error.
func (p Peers) Answer(ctx context.Context, from raft.MemberID, q raft.Question) (raft.Answer, error) {
	done := make(chan raft.Answer, 1)
	p.inbox.call(func(x *replica.Replica) { done <- x.Answer(from, q) })
	return awaitResult(ctx, p.Runner, done)
}

// ConfirmRemoval sets Status.Removed, after a quorum has confirmed that this member was removed.
func (p Peers) ConfirmRemoval() {
	p.inbox.call(func(*replica.Replica) { p.state.Removed = true })
}

// ClearDivergence lets this member serve clients again, after a quorum has confirmed that it has the same state.
func (p Peers) ClearDivergence() { p.inbox.call((*replica.Replica).ClearDivergence) }
