package concurrency

import (
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/server/etcderr"
)

// The errors of the Lock and Election services, with the same messages as in etcd.
var (
	errSessionExpired  = unknownError{errors.New("mutex: session is expired")}
	errNotElected      = unknownError{errors.New("election: not leader")}
	errNoElectedLeader = unknownError{errors.New("election: no leader")}
	errNoLeaderKey     = unknownError{errors.New(`"leader" field must be provided`)}
)

// codeless lists the transaction errors that the Lock and Election services report with the code Unknown instead of
// their usual code. etcd does this for all errors. Raftsman keeps the codes of auth errors and transient errors,
// because clients use them to decide whether to log in or retry.
var codeless = []error{
	rpctypes.ErrGRPCEmptyKey,
	rpctypes.ErrGRPCLeaseNotFound,
	rpctypes.ErrGRPCRequestTooLarge,
	rpctypes.ErrGRPCNoSpace,
	rpctypes.ErrGRPCCorrupt,
}

func isCodeless(translated error) bool {
	return slices.ContainsFunc(codeless, func(target error) bool { return errors.Is(translated, target) })
}

// unknownError is an error that clients receive with the code Unknown.
type unknownError struct{ cause error }

func (e unknownError) Error() string { return e.cause.Error() }

func (e unknownError) Unwrap() error { return e.cause }

// GRPCStatus returns the status for the client.
func (e unknownError) GRPCStatus() *status.Status {
	if translated := etcderr.ToStatus(e.cause); isCodeless(translated) {
		return status.New(codes.Unknown, status.Convert(translated).Message())
	}
	return status.New(codes.Unknown, e.cause.Error())
}

// toQueueError converts a transaction's error to the form that the Lock and Election services return. It returns nil if
// err is nil.
func toQueueError(err error) error {
	if isCodeless(etcderr.ToStatus(err)) {
		return unknownError{err}
	}
	return err
}
