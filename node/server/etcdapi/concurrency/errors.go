package concurrency

import (
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/server/etcderr"
)

// The errors of the Lock and Election services, with etcd's messages.
var (
	errSessionExpired  = unknownError{errors.New("mutex: session is expired")}
	errNotElected      = unknownError{errors.New("election: not leader")}
	errNoElectedLeader = unknownError{errors.New("election: no leader")}
	errNoLeaderKey     = unknownError{errors.New(`"leader" field must be provided`)}
)

// codeless lists the errors of a transaction that lose their code in the Lock and Election services. In etcd all do.
// Here refusals and temporary errors keep theirs, because clients decide by it whether to log in or to retry.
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

// toQueueError converts an error of a transaction to the error of the Lock and Election services. It keeps nil.
func toQueueError(err error) error {
	if isCodeless(etcderr.ToStatus(err)) {
		return unknownError{err}
	}
	return err
}
