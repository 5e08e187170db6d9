package clientport

import (
	"errors"
	"net"
	"net/http"
	"syscall"
	"testing"

	"google.golang.org/grpc"
)

// TestOnlyUnexpectedEndIsFailure: a failure stops the member, so the ways in which a stopped server ends are none.
func TestOnlyUnexpectedEndIsFailure(t *testing.T) {
	var failures []error
	p := &Port{cfg: Config{OnFailure: func(err error) { failures = append(failures, err) }}}

	p.reportFailure(nil)
	p.reportFailure(grpc.ErrServerStopped)
	p.reportFailure(http.ErrServerClosed)
	p.reportFailure(&net.OpError{Op: "accept", Err: net.ErrClosed})
	p.reportFailure(&net.OpError{Op: "accept", Err: syscall.EINVAL})

	if len(failures) != 1 || !errors.Is(failures[0], syscall.EINVAL) {
		t.Errorf("the failures are %v, want only %v", failures, syscall.EINVAL)
	}
}
