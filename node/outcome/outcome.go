package outcome

import (
	"errors"
	"fmt"
)

// Errors of any request.
var (
	// ErrNoLeader: nothing was done, no leader is known.
	ErrNoLeader = errors.New("no leader")
	// ErrLeaderChanged: the leader changed while the request waited; the outcome of a write is unknown.
	ErrLeaderChanged = errors.New("leader changed")
	// ErrUnknown: the request has timed out; a write may still be applied.
	ErrUnknown = errors.New("outcome unknown")
	// ErrBusy: too much is in flight; nothing was done.
	ErrBusy = errors.New("too much in flight")
	// ErrNoSpace: the disk of the leader, or of too many voters, has too little space left for the command. Nothing
	// was done, unless the error also matches ErrUnknown. In that case a leader has rejected the command, which was
	// sent to it once. The command can be applied only if the network has duplicated that message.
	ErrNoSpace = errors.New("too little disk space")
	// ErrStopped: the member is stopping; the outcome of a proposed write is unknown.
	ErrStopped = errors.New("member is stopping")
	// ErrNotOpen: the cluster has not been opened to clients yet, or this member has no cluster or was removed.
	ErrNotOpen = errors.New("not serving clients: the cluster is still forming, or this member is not a voter")
	// ErrNotCaughtUp: this member has not yet applied what was committed before it started.
	ErrNotCaughtUp = errors.New("not caught up since the start")
	// ErrDiverged: this member's state differs from the majority's, so it does not serve clients.
	ErrDiverged = errors.New("state differs from the majority's")
	// ErrUseOtherMember: this member is unhealthy, and sends its clients away; the outcome of a write is unknown.
	ErrUseOtherMember = errors.New("use another member")
	// ErrWriteElsewhere: this member is cut off, and has refused a write; nothing was done.
	ErrWriteElsewhere = errors.New("write through another member")
	// ErrNotLeader: only the leader can execute the request.
	ErrNotLeader = errors.New("not the leader")
	// ErrLearner: a learner serves only reads of its own state.
	ErrLearner = errors.New("not served by a learner")
)

// Errors of membership changes and leadership transfers. They mean that nothing was changed, except ErrTransferFailed.
var (
	ErrMemberNotFound = errors.New("member not found")
	ErrMemberExists   = errors.New("member exists")
	ErrPeerURLExists  = errors.New("peer address exists")
	ErrNotLearner     = errors.New("member is not a learner")
	// ErrLearnerNotReady: the learner has not caught up.
	ErrLearnerNotReady = errors.New("learner has not caught up")
	ErrBadPeerURL      = errors.New("peer URLs cannot be used")
	// ErrTooManyLearners: too many members were added and have not started.
	ErrTooManyLearners = errors.New("too many members have not started")
	// ErrUnhealthy: the active voters would not be a quorum, another change is in flight, or the leader is new.
	ErrUnhealthy = errors.New("the membership cannot be changed safely now")
	// ErrLastVoter: the change would leave no voter.
	ErrLastVoter = errors.New("change would leave no voter")
	// ErrBadTransferTarget: leadership can only go to a voter.
	ErrBadTransferTarget = errors.New("no such voter")
	// ErrTransferFailed: the transfer has timed out; the target may still become the leader.
	ErrTransferFailed = errors.New("leadership transfer failed")
)

// ManagedError rejects a membership request of a client because an operator manages the membership.
type ManagedError struct {
	// Instead says how to make the change through the operator.
	Instead string
}

// Error says that an operator manages the membership, and what to do instead.
func (e *ManagedError) Error() string {
	return "an operator manages this cluster's membership: " + e.Instead
}

// JoinError says why the member at a peer URL cannot be added yet, and what to do first.
type JoinError struct{ Problem string }

// Error returns the problem.
func (e *JoinError) Error() string { return e.Problem }

// DeletionError refuses a deletion whose history does not fit on the disk. It matches ErrNoSpace.
type DeletionError struct {
	// Keys is how many of the keys would fit.
	Keys int
}

// Error says how to proceed.
func (e *DeletionError) Error() string {
	return fmt.Sprintf("database space exceeded: a deletion is kept in the history until the next compaction, and the "+
		"disk has space for about %d deleted keys: delete a smaller range and compact (as root), "+
		"or enlarge the volumes", e.Keys)
}

// Unwrap returns ErrNoSpace.
func (e *DeletionError) Unwrap() error { return ErrNoSpace }
