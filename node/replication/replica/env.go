package replica

import (
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// Env is the interface through which a Replica causes side effects. Every method only starts its work, and must return
// without blocking.
type Env interface {
	// Send passes messages to the transport, which may lose them.
	Send(msgs []raft.Message)
	// WriterReady and ApplierReady signal that Writer.Run and Applier.Run, respectively, have work to do.
	WriterReady()
	ApplierReady()
	// Fetch reads old entries from the log. The result is passed to Replica.Fetched.
	Fetch(f raft.Fetch)
	// SendSnapshot streams this member's state to a peer. The result is passed to Replica.SnapshotSent.
	SendSnapshot(to raft.MemberID)
	// CompactLog compacts the log up to start, once the store has made everything up to that point durable. It may
	// flush the store to achieve that. The result is passed to Replica.LogCompacted.
	//
	// Applied does not mean durable, because the store has no write-ahead log of its own and replays this log after a
	// crash. If the store had applied entry 800 but flushed only up to 500, then compacting up to 800 and losing power
	// would lose entries 501 to 800.
	CompactLog(start raft.LogStart)
	// MembershipChanged reports the current membership, so that the transport can update its peers.
	MembershipChanged(m raft.Membership)
	// Removed passes on a report that this member was removed from the cluster.
	Removed()
	// Events reports changes in the Raft core's state.
	Events(events []raft.Event)
}

// RefusedError reports that the Raft core rejected a membership change or a leadership transfer. The request had no
// effect.
type RefusedError struct{ Reason raft.Refusal }

// Error returns the reason.
func (e *RefusedError) Error() string { return "refused: " + reasons[e.Reason] }

var reasons = [...]string{
	raft.NotRefused:           "no reason",
	raft.RefusedNoLeader:      "this member is not the leader",
	raft.RefusedBusy:          "too many uncommitted bytes",
	raft.RefusedTransferring:  "leadership is being transferred",
	raft.RefusedStaleConfig:   "the change was planned for a different configuration index",
	raft.RefusedInFlight:      "another membership change is in progress, or the leader is new",
	raft.RefusedUnknownMember: "the specified member does not exist, or has the wrong role for this change",
	raft.RefusedExists:        "the member to be added already exists",
	raft.RefusedLagging:       "the learner to be promoted has not caught up",
	raft.RefusedInvalid:       "the change is empty, contradicts itself, or would leave no voter",
	raft.RefusedNoSpace:       "too little disk space is left",
	raft.RefusedNoQuorum:      "the active voters would not be a quorum after the change",
}

// Outcome is the final result of a proposal. If Err is nil, Result is the command's result. Otherwise Err is an error
// from package outcome.
type Outcome struct {
	Result kv.Result
	Err    error
}
