package kv

import (
	"errors"
	"math"
	"slices"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/mvcc"
)

// Errors with which commands and reads are rejected. The operation has changed nothing.
var (
	ErrKeyNotFound    = errors.New("key not found")
	ErrLeaseNotFound  = errors.New("lease not found")
	ErrCompacted      = mvcc.ErrCompacted
	ErrFutureRevision = mvcc.ErrFutureRevision
	ErrLeaseExists    = errors.New("lease exists")
	ErrDuplicateKey   = command.ErrDuplicateKey
	// ErrFenced means that a lease expiry or checkpoint was decided by the leader of another term.
	ErrFenced = errors.New("the command was decided by the leader of another term")
)

var (
	// ErrCorrupt matches all errors about damaged stored data.
	ErrCorrupt = engine.ErrCorrupt
	// ErrMalformed matches errors about a command or snapshot chunk that cannot be decoded.
	ErrMalformed = command.ErrMalformed
	// ErrClosed means that the store was closed.
	ErrClosed = errors.New("store is closed")
)

// rejectionOf returns a code from 1 to 255 if err is a rejection: a deterministic failure of a command, which has
// changed nothing. It returns 0 for nil and for failures of the store. The codes are part of the state hash that
// members compare, so new errors must be added at the end of the list.
func rejectionOf(err error) int {
	if err == nil {
		return 0
	}
	if _, isLimit := errors.AsType[limit.Error](err); isLimit {
		return math.MaxUint8
	}

	all := []error{
		ErrKeyNotFound,
		ErrLeaseNotFound,
		ErrLeaseExists,
		ErrDuplicateKey,
		ErrCompacted,
		ErrFutureRevision,
		ErrFenced,
		ErrNoSpaceAlarm,
		ErrCorruptAlarm,
		ErrMemberTooOld,
		auth.ErrNoUser,
		auth.ErrInvalidToken,
		auth.ErrDenied,
		auth.ErrUserExists,
		auth.ErrUserNotFound,
		auth.ErrRoleExists,
		auth.ErrRoleNotFound,
		auth.ErrEmptyUser,
		auth.ErrEmptyRole,
		auth.ErrRoleNotGranted,
		auth.ErrPermissionNotGranted,
		auth.ErrNoRootUser,
		auth.ErrNoRootRole,
		auth.ErrInvalidChange,
		ErrStandby,
		ErrStaleReplay,
		ErrBadStep,
	}
	return 1 + slices.IndexFunc(all, func(of error) bool { return errors.Is(err, of) })
}
