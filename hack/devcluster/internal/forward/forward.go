// Package forward forwards TCP connections between network namespaces: from a listening socket that was opened in one
// namespace to an address in the namespace of this process.
package forward

import (
	"context"
	"fmt"
	"net"
	"os"

	"github.com/inetaf/tcpproxy"
)

// Serve accepts connections from the listening socket in file and forwards each to target, until ctx ends. It passes on
// the end of each direction separately, so that half-closed connections work.
func Serve(ctx context.Context, file *os.File, target string) error {
	listener, err := net.FileListener(file)
	if err != nil {
		return fmt.Errorf("descriptor %d is not a listening socket: %w", file.Fd(), err)
	}

	stop := context.AfterFunc(ctx, func() { _ = listener.Close() })
	defer stop()

	for {
		conn, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		go tcpproxy.To(target).HandleConn(conn)
	}
}
