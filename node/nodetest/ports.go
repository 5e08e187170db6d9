package nodetest

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
	"time"
)

// The range of test ports. A restarted member must get its previous ports back, so the range lies below the ephemeral
// ports, which the system could give to another socket while the member is stopped. It also lies below the ports that
// hack/e2e/lib/members uses.
const (
	firstPort = 10_000
	portCount = 10_000
)

// releaseDelay is how long a port stays reserved after its test has ended. A test's cleanup releases its ports before
// its members have stopped. If one of those members then dialed a new member of another test, the new member would
// mistake it for its own cluster and refuse to bootstrap.
const releaseDelay = 10 * time.Second

// FreePort returns a loopback TCP port that no other test, in any process, gets until this test ends.
func FreePort(t testing.TB) string {
	t.Helper()
	offset := rand.IntN(portCount)
	for i := range portCount {
		port := strconv.Itoa(firstPort + (offset+i)%portCount)
		if reserve(t, "127.0.0.1:"+port) {
			return port
		}
	}

	t.Fatalf("ports %d to %d are all in use", firstPort, firstPort+portCount-1)
	return ""
}

// FreeAddress returns a loopback address with a FreePort.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return "127.0.0.1:" + FreePort(t)
}

// reserve tries to reserve a TCP address for the test, and reports whether it succeeded. It binds the UDP port with the
// same number as a lock. Only one socket can hold that port, it stays bound while the member restarts, and it is
// released if the test process is killed.
func reserve(t testing.TB, address string) bool {
	lock, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}

	// Other programs do not take the lock, so check that the TCP port is unused. Do that by dialing rather than
	// listening, because another test's child process could inherit a listener and hold the port for a moment.
	if conn, err := net.Dial("tcp", address); err == nil {
		conn.Close()
		lock.Close()
		return false
	}

	t.Cleanup(func() { time.AfterFunc(releaseDelay, func() { lock.Close() }) })
	return true
}
