package listen

import (
	"net"
	"strings"
	"syscall"
	"testing"
)

// TestDivideDescriptors checks that the budget stays within the limit and gives every port a share, and that a limit
// that is too low is rejected with a remedy.
func TestDivideDescriptors(t *testing.T) {
	for limit := uint64(minDescriptors); limit < 1<<24; limit += 1 + limit/7 {
		d, err := divide(limit)
		if err != nil {
			t.Fatal(err)
		}
		// The client port also needs descriptors for a quarter more connections, which it has not served yet.
		client := d.Client + d.Client/4
		sum := client + d.Peer + d.Metrics + d.Admin + d.Store + internalDescriptors
		if sum > int(limit) {
			t.Errorf("divide(%d) = %+v, which needs %d descriptors; want at most the limit", limit, d, sum)
		}
		if min(d.Client, d.Peer, d.Metrics, d.Admin, d.Store) < 8 {
			t.Errorf("divide(%d) = %+v, want at least 8 for every field", limit, d)
		}
	}
	if _, err := divide(minDescriptors - 1); err == nil || !strings.Contains(err.Error(), "ulimit") {
		t.Errorf("divide below the minimum: error = %v, want it to mention ulimit", err)
	}
}

func TestAdviceFitsTheBindError(t *testing.T) {
	for cause, want := range map[error]string{
		syscall.EADDRINUSE:    "stop the process",
		syscall.EADDRNOTAVAIL: "an IP address of this machine",
	} {
		bind := func(string) (net.Listener, error) { return nil, cause }
		addresses := Addresses{Client: []string{"192.0.2.1:2379"}}

		_, err := OpenPorts(bind, addresses, Handshakes{}, Descriptors{}, ClientLimits{Connections: 1})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("OpenPorts after %q: error = %v, want it to contain %q", cause, err, want)
		}
	}
}
