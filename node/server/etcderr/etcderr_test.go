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

// TestAppliedErrorIsUnavailable checks that a transaction that was applied but has no response gets the code for an
// unknown outcome, and not a code that implies that nothing was executed. The message must explain what happened.
func TestAppliedErrorIsUnavailable(t *testing.T) {
	got := status.Convert(ToStatus(fmt.Errorf("propose: %w", &AppliedError{Revision: 17})))
	if got.Code() != codes.Unavailable {
		t.Errorf("code = %v, want Unavailable", got.Code())
	}
	if want := "was applied at revision 17"; !strings.Contains(got.Message(), want) {
		t.Errorf("message = %q, want it to contain %q", got.Message(), want)
	}
}

// TestNoSpaceOnTheLeader checks that a write which the leader rejected for lack of space gets etcd's NOSPACE error,
// even though a duplicate of the write may still be applied.
func TestNoSpaceOnTheLeader(t *testing.T) {
	if got := ToStatus(errors.Join(outcome.ErrNoSpace, outcome.ErrUnknown)); !errors.Is(got, rpctypes.ErrGRPCNoSpace) {
		t.Errorf("ToStatus = %v, want ErrGRPCNoSpace", got)
	}
}

// TestLimitsAreFinal checks that errors for exceeded limits keep their messages, and have codes that clients do not
// retry.
func TestLimitsAreFinal(t *testing.T) {
	for _, err := range []error{
		limit.ErrKeyBytes, limit.ErrOperations, limit.ErrWork, limit.ErrKeptBytes,
		limit.ErrLeases, limit.ErrLeaseShare, limit.ErrResponseBytes.At(7), limit.ErrLeases.At(7),
		limit.ErrAuthBytes, limit.ErrNameBytes, limit.ErrUserRoles,
	} {
		got := status.Convert(ToStatus(fmt.Errorf("apply: %w", err)))
		if got.Code() != codes.InvalidArgument && got.Code() != codes.FailedPrecondition {
			t.Errorf("%v: code = %v, want InvalidArgument or FailedPrecondition", err, got.Code())
		}
		if want := "raftsman: " + err.Error(); got.Message() != want {
			t.Errorf("message = %q, want %q", got.Message(), want)
		}
	}
}
