package kube

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/streaming/pkg/httpstream"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// While a node does not respond, dials must respect their own deadlines and share one attempt to open the tunnel. After
// that attempt fails, the next dial must start a new one.
func TestForwardingToUnresponsiveNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// An attempt to open the tunnel hangs until the test sends its error on this channel.
		failures := make(chan error)
		f := &forwarder{
			open:    func(client.ObjectKey) (httpstream.Connection, error) { return nil, <-failures },
			tunnels: map[client.ObjectKey]*tunnel{},
		}
		dial := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := f.dial(ctx, client.ObjectKey{Name: "demo-0"}, 1)
			return err
		}

		// Both dials time out while the attempt hangs.
		for range 2 {
			if err := dial(); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("dial while the node does not respond: error = %v, want DeadlineExceeded", err)
			}
		}
		// Fail the shared attempt.
		failures <- io.EOF
		synctest.Wait()

		go func() { failures <- net.ErrClosed }()
		if err := dial(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("dial after a failed attempt: error = %v, want %v from a new attempt", err, net.ErrClosed)
		}
	})
}
