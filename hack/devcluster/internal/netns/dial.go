//go:build linux

package netns

import (
	"context"
	"net"
	"runtime"

	"golang.org/x/sys/unix"
)

// Dial connects to a TCP address from inside the network namespace of the process pid. The address must be a numeric IP
// address and a port.
func Dial(ctx context.Context, pid int, address string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	done := make(chan result, 1)

	go func() {
		// The thread is never unlocked, so that it exits with this goroutine and no other goroutine runs in that
		// namespace.
		runtime.LockOSThread()
		if err := join(pid, "net", unix.CLONE_NEWNET); err != nil {
			done <- result{err: err}
			return
		}
		// For a numeric address, the dialer creates the socket on the calling goroutine.
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		done <- result{conn, err}
	}()

	r := <-done
	return r.conn, r.err
}
