package etcderr

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/limit"
)

// TestAppliedErrorIsUnavailable: a transaction that was applied but has no response gets the code of an unknown
// outcome, never one that means that nothing was done. The message says what happened.
func TestAppliedErrorIsUnavailable(t *testing.T) {
	got := status.Convert(ToStatus(fmt.Errorf("propose: %w", &AppliedError{Revision: 17})))
	if got.Code() != codes.Unavailable || !strings.Contains(got.Message(), "was applied at revision 17") {
		t.Errorf("got %v: %s, want Unavailable with the revision", got.Code(), got.Message())
	}
}

// TestNoSpaceOnTheLeader: a write that the leader has rejected for lack of space gets etcd's error for that, although
// a copy of it may still be applied.
func TestNoSpaceOnTheLeader(t *testing.T) {
	if got := ToStatus(errors.Join(outcome.ErrNoSpace, outcome.ErrUnknown)); !errors.Is(got, rpctypes.ErrGRPCNoSpace) {
		t.Errorf("got %v, want ErrGRPCNoSpace", got)
	}
}

// TestLimitsAreFinal: the error of a fixed limit keeps its message, and has a code that clients do not retry.
func TestLimitsAreFinal(t *testing.T) {
	for _, err := range []error{
		limit.ErrKeyBytes, limit.ErrOperations, limit.ErrWork, limit.ErrKeptBytes,
		limit.ErrLeases, limit.ErrLeaseShare, limit.ErrResponseBytes.At(7), limit.ErrLeases.At(7),
		limit.ErrAuthBytes, limit.ErrNameBytes, limit.ErrUserRoles,
	} {
		got := status.Convert(ToStatus(fmt.Errorf("apply: %w", err)))
		final := got.Code() == codes.InvalidArgument || got.Code() == codes.FailedPrecondition
		if !final || got.Message() != "raftsman: "+err.Error() {
			t.Errorf("got %v: %s, want a final code with the message %q", got.Code(), got.Message(), err)
		}
	}
}
