// Package etcderr converts a member's errors to the gRPC codes and messages that etcd's clients expect.
package etcderr

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/watch"
)

// translations is the only place where Raftsman's errors are mapped to etcd's codes and messages, which clients compare
// verbatim. The first match wins. A request that may have been executed gets the code Unavailable, unless its context
// has ended.
var translations = []translation{
	{auth.ErrNoUser, rpctypes.ErrGRPCUserEmpty},
	{auth.ErrInvalidToken, rpctypes.ErrGRPCInvalidAuthToken},
	{auth.ErrDenied, rpctypes.ErrGRPCPermissionDenied},
	{auth.ErrUserExists, rpctypes.ErrGRPCUserAlreadyExist},
	{auth.ErrUserNotFound, rpctypes.ErrGRPCUserNotFound},
	{auth.ErrRoleExists, rpctypes.ErrGRPCRoleAlreadyExist},
	{auth.ErrRoleNotFound, rpctypes.ErrGRPCRoleNotFound},
	{auth.ErrEmptyUser, rpctypes.ErrGRPCUserEmpty},
	{auth.ErrEmptyRole, rpctypes.ErrGRPCRoleEmpty},
	{auth.ErrRoleNotGranted, rpctypes.ErrGRPCRoleNotGranted},
	{auth.ErrPermissionNotGranted, rpctypes.ErrGRPCPermissionNotGranted},
	{auth.ErrNoRootUser, rpctypes.ErrGRPCRootUserNotExist},
	{auth.ErrNoRootRole, rpctypes.ErrGRPCRootRoleNotExist},
	{auth.ErrInvalidChange, rpctypes.ErrGRPCInvalidAuthMgmt},
	{login.ErrNotEnabled, rpctypes.ErrGRPCAuthNotEnabled},
	{login.ErrFailed, rpctypes.ErrGRPCAuthFailed},
	{login.ErrVerifyOnly, status.Error(codes.FailedPrecondition, "raftsman: "+login.ErrVerifyOnly.Error())},
	{login.ErrPasswordTooLong, status.Error(codes.Unknown, login.ErrPasswordTooLong.Error())},
	{kv.ErrKeyNotFound, rpctypes.ErrGRPCKeyNotFound},
	{kv.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{kv.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{kv.ErrDuplicateKey, rpctypes.ErrGRPCDuplicateKey},
	{kv.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{kv.ErrFutureRevision, rpctypes.ErrGRPCFutureRev},
	{kv.ErrMalformed, rpctypes.ErrGRPCTooManyOps},
	withCode(limit.ErrKeyBytes, codes.InvalidArgument),
	withCode(limit.ErrOperations, codes.InvalidArgument),
	withCode(limit.ErrWork, codes.InvalidArgument),
	withCode(limit.ErrResponseBytes, codes.InvalidArgument),
	withCode(limit.ErrKeptBytes, codes.InvalidArgument),
	withCode(limit.ErrNameBytes, codes.InvalidArgument),
	withCode(limit.ErrLeases, codes.FailedPrecondition),
	withCode(limit.ErrLeaseShare, codes.FailedPrecondition),
	withCode(limit.ErrAuthBytes, codes.FailedPrecondition),
	withCode(limit.ErrUserRoles, codes.FailedPrecondition),
	withCode(limit.ErrAlarms, codes.FailedPrecondition),
	{kv.ErrNoSpaceAlarm, rpctypes.ErrGRPCNoSpace},
	{kv.ErrCorruptAlarm, rpctypes.ErrGRPCCorrupt},
	{kv.ErrClosed, rpctypes.ErrGRPCStopped},
	{watch.ErrClosed, rpctypes.ErrGRPCStopped},
	{watch.ErrUnread, unavailable(watch.ErrUnread.Error())},
	{watch.ErrDuplicate, status.Error(codes.InvalidArgument, "mvcc: duplicate watch ID provided on the WatchStream")},
	{watch.ErrEmptyRange, status.Error(codes.InvalidArgument, "mvcc: watcher range is empty")},
	{watch.ErrTooLarge, status.Error(codes.ResourceExhausted, watch.ErrTooLarge.Error())},
	{outcome.ErrNoLeader, rpctypes.ErrGRPCNoLeader},
	{outcome.ErrLeaderChanged, rpctypes.ErrGRPCLeaderChanged},
	{outcome.ErrNoSpace, rpctypes.ErrGRPCNoSpace}, // must precede ErrUnknown, which may match too
	{outcome.ErrUnknown, rpctypes.ErrGRPCTimeout},
	{outcome.ErrBusy, rpctypes.ErrGRPCRequestTooManyRequests},
	{admission.ErrFull, rpctypes.ErrGRPCRequestTooManyRequests},
	{admission.ErrResponseDropped, unavailable("the request was executed, but its response was dropped " +
		"for lack of memory: send fewer requests at once, and read their responses")},
	{admission.ErrSlowClient, unavailable("stream closed because the client does not read it")},
	{outcome.ErrStopped, rpctypes.ErrGRPCStopped},
	{kv.ErrStandby, unavailable(kv.ErrStandby.Error())},
	{outcome.ErrNotOpen, unavailable(outcome.ErrNotOpen.Error())},
	{outcome.ErrDiverged, unavailable("this member's state differs from the majority's: use another member")},
	{outcome.ErrNotCaughtUp, unavailable("this member is still joining or catching up after its start: " +
		"retry later or use another member")},
	// etcd's Go client retries a write at its next endpoint only after exactly this message (see its
	// isSafeRetryMutableRPC). TestCutOffMemberFailsNoWrite shows why that is needed.
	{outcome.ErrWriteElsewhere, status.Error(codes.Unavailable, "there is no connection available")},
	{outcome.ErrNotLeader, rpctypes.ErrGRPCNotLeader},
	{outcome.ErrLearner, rpctypes.ErrGRPCNotSupportedForLearner},
	{outcome.ErrMemberNotFound, rpctypes.ErrGRPCMemberNotFound},
	{outcome.ErrMemberExists, rpctypes.ErrGRPCMemberExist},
	{outcome.ErrPeerURLExists, rpctypes.ErrGRPCPeerURLExist},
	{outcome.ErrBadPeerURL, rpctypes.ErrGRPCMemberBadURLs},
	{outcome.ErrNotLearner, rpctypes.ErrGRPCMemberNotLearner},
	{outcome.ErrLearnerNotReady, rpctypes.ErrGRPCLearnerNotReady},
	{outcome.ErrTooManyLearners, rpctypes.ErrGRPCTooManyLearners},
	{outcome.ErrUnhealthy, rpctypes.ErrGRPCUnhealthy},
	{outcome.ErrLastVoter, rpctypes.ErrGRPCMemberNotEnoughStarted},
	{outcome.ErrBadTransferTarget, rpctypes.ErrGRPCBadLeaderTransferee},
	{outcome.ErrTransferFailed, rpctypes.ErrGRPCTimeoutDueToLeaderFail},
	{context.Canceled, rpctypes.ErrGRPCCanceled},
	{context.DeadlineExceeded, rpctypes.ErrGRPCDeadlineExceeded},
}

type translation struct{ internal, etcd error }

// withCode returns the translation for an error that has no equivalent in etcd. The error keeps its message.
func withCode(err error, code codes.Code) translation {
	return translation{err, status.Error(code, "raftsman: "+err.Error())}
}

func unavailable(message string) error { return status.Error(codes.Unavailable, "raftsman: "+message) }

// ToStatus converts an error to a gRPC status. It returns nil and existing gRPC statuses unchanged.
func ToStatus(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}

	if deletion, ok := errors.AsType[*outcome.DeletionError](err); ok { // etcd's NOSPACE would hide the remedy
		return status.Error(codes.ResourceExhausted, "raftsman: "+deletion.Error())
	}

	for _, t := range translations {
		if !errors.Is(err, t.internal) {
			continue
		}
		if exceeded, ok := errors.AsType[limit.Error](err); ok { // its message contains the configured limit
			return withCode(exceeded, status.Code(t.etcd)).etcd
		}
		return t.etcd
	}

	// The remaining errors include store and disk errors and *AppliedError, after which a write may have been applied.
	// With any code other than Unavailable, clients may conclude that nothing was executed.
	code := codes.Unavailable
	switch {
	case errors.As(err, new(*admission.TooLargeError)):
		code = codes.ResourceExhausted
	case errors.As(err, new(*outcome.ManagedError)):
		code = codes.FailedPrecondition
	case errors.As(err, new(*outcome.JoinError)):
		code = codes.InvalidArgument // etcd's code for unusable peer URLs
	}

	return status.Error(code, "raftsman: "+err.Error())
}

// AppliedError reports that a transaction was committed and applied, but that its response cannot be returned, because
// a value that it reads is damaged on this member.
type AppliedError struct {
	Revision kv.Revision // the store's revision after the transaction
}

// Error explains that the transaction was applied, and what to do next.
func (e *AppliedError) Error() string {
	return fmt.Sprintf("the transaction was applied at revision %d, but its response is unreadable: "+
		"do not retry it; read the keys from another member", e.Revision)
}
