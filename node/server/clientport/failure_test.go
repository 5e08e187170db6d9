package clientport

import (
	"errors"
	"net"
	"net/http"
	"syscall"
	"testing"

	"google.golang.org/grpc"
)

// TestOnlyUnexpectedEndIsFailure checks that the errors with which a stopped server exits are not reported as failures,
// because a failure stops the member.
func TestOnlyUnexpectedEndIsFailure(t *testing.T) {
	var failures []error
	p := &Port{cfg: Config{OnFailure: func(err error) { failures = append(failures, err) }}}

	p.reportFailure(nil)
	p.reportFailure(grpc.ErrServerStopped)
	p.reportFailure(http.ErrServerClosed)
	p.reportFailure(&net.OpError{Op: "accept", Err: net.ErrClosed})
	p.reportFailure(&net.OpError{Op: "accept", Err: syscall.EINVAL})

	if len(failures) != 1 || !errors.Is(failures[0], syscall.EINVAL) {
		t.Errorf("reported failures = %v, want only %v", failures, syscall.EINVAL)
	}
}
