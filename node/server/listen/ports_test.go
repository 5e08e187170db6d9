package listen

import (
	"fmt"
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

// A real bind and a dry run must agree on which addresses collide, and must blame no other process for that.
func TestAddressListedTwice(t *testing.T) {
	t.Chdir(t.TempDir())
	other, err := TCP("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(other.Addr().String())
	on := func(hosts ...string) (addresses []string) {
		for _, host := range hosts {
			addresses = append(addresses, host+":"+port)
		}
		return addresses
	}
	open := func(bind Bind, a Addresses) string {
		ports, err := OpenPorts(bind, a, Handshakes{}, Descriptors{}, ClientLimits{Connections: 1})
		if err == nil {
			err = ports.Close()
		}
		return fmt.Sprint(err)
	}

	// This address really is another's, although the member has a socket with the same port number.
	got := open(System(0o700), Addresses{Client: on("127.0.0.2"), Peer: on("127.0.0.1")})
	if !strings.Contains(got, "stop the process") {
		t.Errorf("an address of another listener: error = %s, want the advice to stop its process", got)
	}
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct {
		addresses Addresses
		want      string
	}{
		{Addresses{Client: on("127.0.0.1"), Peer: on("127.0.0.1")}, "on which this member's client port listens"},
		{Addresses{Peer: on("localhost"), Admin: on("127.0.0.1")}, "overlaps with localhost:" + port},
		{Addresses{Client: on("127.0.0.1", "0.0.0.0")}, "listed twice"},
		{Addresses{Client: on("127.0.0.1"), Metrics: on("")}, "listed twice"},
		{Addresses{Client: []string{"unix://socket", "unix://./socket"}}, "listed twice"},
		{Addresses{Client: on("127.0.0.1"), Peer: on("127.0.0.2")}, "<nil>"},
		{Addresses{Client: []string{"127.0.0.1:0"}, Peer: []string{"127.0.0.1:0"}}, "<nil>"},
		{Addresses{Client: []string{"unix://."}}, "is not a socket"},
		{Addresses{Client: []string{"unix://missing/socket"}}, "no such file"},
	} {
		for name, bind := range map[string]Bind{"System": System(0o700), "DryRun": DryRun()} {
			got := open(bind, test.addresses)
			if !strings.Contains(got, test.want) || strings.Contains(got, "process") {
				t.Errorf("%s with %v: error = %s, want %q and no other process", name, test.addresses, got, test.want)
			}
		}
	}
}
