package nodetest

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

// realTimeLimit is the wall-clock limit for a test in virtual time. It leaves a wide margin for a busy machine.
const realTimeLimit = 5 * time.Minute

// InVirtualTime runs a test in a testing/synctest bubble. Clusters in the test use an in-memory network, and the clock
// jumps ahead whenever all goroutines are blocked. Timeouts therefore take no real time, and a busy machine cannot
// cause an election.
//
// The test must open connections only through its Cluster. The clock stands still while any goroutine computes, or
// waits for a real socket, a mutex or a channel from outside the bubble (as Watch in etcd's client does). If the clock
// stops for good, the process panics and prints the stacks of all goroutines.
func InVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	watchdog := time.AfterFunc(realTimeLimit, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("%s has not ended within %v: a loop spins, or a goroutine waits while it holds a mutex",
			t.Name(), realTimeLimit))
	})
	defer watchdog.Stop()

	synctest.Test(t, func(t *testing.T) {
		// All goroutines must exit before the bubble ends. This cleanup runs last, and lets their timeouts expire.
		t.Cleanup(func() { <-time.After(Timeout) })
		test(t)
	})
}

// inBubble reports whether the caller runs in virtual time, which begins in the year 2000.
func inBubble() bool { return time.Now().Year() == 2000 }

// NewAddress returns an unused address: a FreeAddress in real time, or an address on Network in virtual time.
func (c *Cluster) NewAddress() string {
	if c.Network == nil {
		return FreeAddress(c.t)
	}
	return c.Network.NewAddress().String()
}

// dial connects a client to a member.
func (c *Cluster) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if c.Network == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return c.Network.Host("client").Dial(ctx, network, address)
}

// Dialer returns a gRPC dial option that reaches the members in both real and virtual time.
func (c *Cluster) Dialer() grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return c.dial(ctx, "tcp", address)
	})
}

// HTTPClient is like the package-level HTTPClient, but the client also reaches the members in virtual time.
func (c *Cluster) HTTPClient(config *tls.Config) *http.Client {
	client := HTTPClient(config)
	client.Transport.(*http.Transport).DialContext = c.dial
	return client
}
