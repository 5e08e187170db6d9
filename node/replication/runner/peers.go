package runner

import (
	"context"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
)

// Peers passes input that comes from other members to a runner.
type Peers struct{ *Runner }

// Receive passes messages to the replica. If one of them is impossible, it passes none and returns the error of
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

// AwaitReceived returns once the replica has taken the messages of all earlier calls of Receive. Errors:
// outcome.ErrStopped, or the context's.
func (p Peers) AwaitReceived(ctx context.Context) error {
	return p.runOnMainLoop(ctx, func(*replica.Replica) {})
}

// Connected reports the incarnation of a peer to which this member is connected.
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

// PeerStopped reports that the process of a peer seems to have ended. The replica receives the report after the
// messages of all earlier calls of Receive.
func (p Peers) PeerStopped(peer raft.MemberID) {
	p.inbox.call(func(x *replica.Replica) { x.PeerStopped(peer) })
}

// Answer answers the question of a peer. Errors: outcome.ErrStopped, or the context's.
func (p Peers) Answer(ctx context.Context, from raft.MemberID, q raft.Question) (raft.Answer, error) {
	done := make(chan raft.Answer, 1)
	p.inbox.call(func(x *replica.Replica) { done <- x.Answer(from, q) })
	return awaitResult(ctx, p.Runner, done)
}

// ConfirmRemoval sets Status.Removed.
func (p Peers) ConfirmRemoval() {
	p.inbox.call(func(*replica.Replica) { p.state.Removed = true })
}

// ClearDivergence lets this member serve clients again, because a quorum has the same state.
func (p Peers) ClearDivergence() { p.inbox.call((*replica.Replica).ClearDivergence) }
