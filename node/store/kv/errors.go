package kv

import (
	"errors"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
)

// Errors of commands and reads. The operation has changed nothing.
var (
	ErrKeyNotFound    = errors.New("key not found")
	ErrLeaseNotFound  = errors.New("lease not found")
	ErrCompacted      = mvcc.ErrCompacted
	ErrFutureRevision = mvcc.ErrFutureRevision
	ErrLeaseExists    = errors.New("lease exists")
	ErrDuplicateKey   = command.ErrDuplicateKey
	// ErrFenced means that the command was decided by the leader of another term.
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
