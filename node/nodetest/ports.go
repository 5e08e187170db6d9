package nodetest

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
	"time"
)

// A restarted member listens on its previous ports. They lie below the ephemeral ports, because the system may give one
// of those to any other socket while the member is stopped, and below the ports of hack/e2e/lib/members.
const (
	firstPort = 10_000
	portCount = 10_000
)

// releaseDelay is how long a port stays reserved after its test. The ports of a test are released before its members
// have stopped. If one of them then dialed a new member of another test, that member would take it for its own cluster,
// and refuse to bootstrap.
const releaseDelay = 10 * time.Second

// FreePort returns a TCP port of the loopback device that no other test gets, in any process, until this test ends.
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

// reserve reports whether it has reserved a TCP address for the test. The UDP port with the same number serves as the
// lock: only one socket can have it, it outlasts the restarts of a member, and it ends with a process that is killed.
func reserve(t testing.TB, address string) bool {
	lock, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}

	// Other programs do not take the lock. The probe dials: a listener could be inherited by the child process of
	// another test, and keep the port for a moment.
	if conn, err := net.Dial("tcp", address); err == nil {
		conn.Close()
		lock.Close()
		return false
	}

	t.Cleanup(func() { time.AfterFunc(releaseDelay, func() { lock.Close() }) })
	return true
}
