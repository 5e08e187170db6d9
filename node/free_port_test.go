package node

import (
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
)

// A restarted member listens on its previous ports. They lie below the ephemeral ports, because the system may give one of
// those to any other socket while the member is stopped, and below the ports of hack/e2e/internal/members.
const (
	firstTestPort = 10_000
	testPorts     = 10_000
)

var (
	portOffset = rand.IntN(testPorts) // separates test processes that run at the same time
	portsTried atomic.Int32
)

// freePort returns the next port that is not in use on the loopback device.
func freePort(t *testing.T) string {
	t.Helper()
	for range testPorts {
		port := strconv.Itoa(firstTestPort + (portOffset+int(portsTried.Add(1)))%testPorts)
		// A probe that listened could be inherited by a child process of another test, and keep the port for a moment.
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err != nil {
			return port
		}
		conn.Close()
	}
	t.Fatalf("ports %d to %d are all in use", firstTestPort, firstTestPort+testPorts-1)
	return ""
}

// freeAddress returns a loopback address with a free port.
func freeAddress(t *testing.T) string {
	t.Helper()
	return "127.0.0.1:" + freePort(t)
}
