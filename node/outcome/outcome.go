package outcome

import (
	"errors"
	"fmt"
)

// Errors that any request can return.
var (
	// ErrNoLeader means that no leader is known. The request was not executed.
	ErrNoLeader = errors.New("no leader")
	// ErrLeaderChanged means that the leader changed while the request was waiting. A write may or may not be applied.
	ErrLeaderChanged = errors.New("leader changed")
	// ErrUnknown means that the request timed out. A write may still be applied.
	ErrUnknown = errors.New("outcome unknown")
	// ErrBusy means that too many requests are in flight. The request was not executed.
	ErrBusy = errors.New("too much in flight")
	// ErrNoSpace means that the leader, or too many voters, have too little disk space for the command. The command was
	// not executed, unless the error also matches ErrUnknown. In that case the command was sent to a leader once and
	// rejected, so it can only be applied if the network duplicated the message.
	ErrNoSpace = errors.New("too little disk space")
	// ErrStopped means that the member is stopping. A write that was already proposed may or may not be applied.
	ErrStopped = errors.New("member is stopping")
	// ErrNotOpen means that the cluster has not been opened to clients yet, or that this member has not joined a
	// cluster or was removed.
	ErrNotOpen = errors.New("not serving clients: the cluster is still forming, or this member is not a voter")
	// ErrNotCaughtUp means that this member has not yet applied the entries that were committed before it started.
	ErrNotCaughtUp = errors.New("not caught up since the start")
	// ErrDiverged means that this member does not serve clients because its state differs from the majority's.
	ErrDiverged = errors.New("state differs from the majority's")
	// ErrUseOtherMember means that this member is unhealthy and wants its clients to fail over. A write may or may not
	// be applied.
	ErrUseOtherMember = errors.New("use another member")
	// ErrWriteElsewhere means that this member is cut off from the cluster and rejected a write without proposing it.
	ErrWriteElsewhere = errors.New("write through another member")
	// ErrNotLeader means that only the leader can execute the request.
	ErrNotLeader = errors.New("not the leader")
	// ErrLearner means that this member is a learner, which serves only reads of its local state.
	ErrLearner = errors.New("not served by a learner")
)

// Errors from membership changes and leadership transfers. All except ErrTransferFailed mean that nothing was changed.
var (
	ErrMemberNotFound = errors.New("member not found")
	ErrMemberExists   = errors.New("member exists")
	ErrPeerURLExists  = errors.New("peer address exists")
	ErrNotLearner     = errors.New("member is not a learner")
	// ErrLearnerNotReady means that the learner has not caught up with the leader.
	ErrLearnerNotReady = errors.New("learner has not caught up")
	ErrBadPeerURL      = errors.New("peer URLs cannot be used")
	// ErrTooManyLearners means that too many members have been added but not started.
	ErrTooManyLearners = errors.New("too many members have not started")
	// ErrUnhealthy means that the change is unsafe right now: the active voters would not form a quorum, another change
	// is in flight, or the leader was only just elected.
	ErrUnhealthy = errors.New("the membership cannot be changed safely now")
	// ErrLastVoter means that the change would leave the cluster without a voter.
	ErrLastVoter = errors.New("change would leave no voter")
	// ErrBadTransferTarget means that the target of a leadership transfer is not a voter.
	ErrBadTransferTarget = errors.New("no such voter")
	// ErrTransferFailed means that the transfer timed out. The target may still become the leader.
	ErrTransferFailed = errors.New("leadership transfer failed")
)

// ManagedError rejects a client's membership request because the operator manages the membership.
type ManagedError struct {
	// Instead explains how to make the change through the operator.
	Instead string
}

// Error returns the reason for the rejection, and what to do instead.
func (e *ManagedError) Error() string {
	return "an operator manages this cluster's membership: " + e.Instead
}

// JoinError explains why the member at a peer URL cannot be added yet, and what to do first.
type JoinError struct{ Problem string }

// Error returns the problem.
func (e *JoinError) Error() string { return e.Problem }

// DeletionError rejects a deletion because the history that it would create does not fit on the disk. It matches
// ErrNoSpace.
type DeletionError struct {
	// Keys is the number of deleted keys that would fit.
	Keys int
	// MayBeQuota is set if the limit comes from other members, which have either a low disk or a reached quota.
	MayBeQuota bool
}

// Error explains the problem and how to proceed.
func (e *DeletionError) Error() string {
	if e.MayBeQuota {
		return fmt.Sprintf("database space exceeded: other members have reached their quota or are low on disk "+
			"space, so this member assumes that the disk has space for about %d deleted keys: if they have reached "+
			"--quota-backend-bytes, send the deletion to one of them or raise their quota; otherwise "+
			"delete a smaller range and compact (as root), or enlarge their volumes", e.Keys)
	}
	return fmt.Sprintf("database space exceeded: a deletion is kept in the history until the next compaction, and the "+
		"disk has space for about %d deleted keys: delete a smaller range and compact (as root), "+
		"or enlarge the volumes", e.Keys)
}

// Unwrap returns ErrNoSpace.
func (e *DeletionError) Unwrap() error { return ErrNoSpace }
