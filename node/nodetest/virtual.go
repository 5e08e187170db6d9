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

// realTimeLimit is how long a test in virtual time may take in real time, with a wide margin for a busy machine.
const realTimeLimit = 5 * time.Minute

// InVirtualTime runs a test in a bubble of testing/synctest. Its clusters use a network in memory, and its clock jumps
// ahead whenever all goroutines wait. So timeouts cost nothing, and a busy machine causes no election.
//
// The test must connect only through its Cluster. The clock stands still while a goroutine computes, or waits for a
// real socket, a mutex or a global channel, as Watch of etcd's client does. If the clock stops for good, the process
// ends with the stacks of all goroutines.
func InVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	watchdog := time.AfterFunc(realTimeLimit, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("%s has not ended within %v: a loop spins, or a goroutine waits while it holds a mutex",
			t.Name(), realTimeLimit))
	})
	defer watchdog.Stop()

	synctest.Test(t, func(t *testing.T) {
		// A bubble must end without goroutines. This cleanup runs last, and lets their timeouts pass.
		t.Cleanup(func() { <-time.After(Timeout) })
		test(t)
	})
}

// inBubble reports whether the caller runs in virtual time, which begins in the year 2000.
func inBubble() bool { return time.Now().Year() == 2000 }

// NewAddress returns an address at which nothing listens yet: a FreeAddress, or an address of Network.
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

// Dialer returns the option with which a gRPC client reaches the members, also in virtual time.
func (c *Cluster) Dialer() grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return c.dial(ctx, "tcp", address)
	})
}

// HTTPClient is the function HTTPClient for a client that reaches the members also in virtual time.
func (c *Cluster) HTTPClient(config *tls.Config) *http.Client {
	client := HTTPClient(config)
	client.Transport.(*http.Transport).DialContext = c.dial
	return client
}
