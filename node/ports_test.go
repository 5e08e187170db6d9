package node

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"raftsman.dev/node/config"
)

// dialFrom connects to a port from the given address of the loopback device.
func dialFrom(t *testing.T, ip, address string) net.Conn {
	t.Helper()
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}, Timeout: testTimeout}
	c, err := from.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// getPage sends an HTTP request and reads the response. The connection stays open, unless the server closes it.
func getPage(c net.Conn, path string) error {
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path); err != nil {
		return err
	}
	r, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r.Body)
	return err
}

// TestProbesOnBusyPort: clients that keep connections to the metrics port or the admin port open do not delay a probe.
func TestProbesOnBusyPort(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a")
	m := b.members["a"]
	for path, address := range map[string]string{"/livez": m.ports.Metrics.Addr().String(), "/v1/status": m.AdminAddress()} {
		for i := range 100 { // more than the port accepts
			c := dialFrom(t, "127.0.0.1", address)
			if err := c.SetDeadline(time.Now().Add(time.Second)); err != nil {
				t.Fatal(err)
			}
			if err := getPage(c, path); err != nil {
				t.Fatalf("client %d of %s: %v", i, path, err)
			}
		}
	}
}

// TestConnectionsFollowFromMemory: the member's memory bounds the number of client connections, even if more files may be open.
func TestConnectionsFollowFromMemory(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(func(c *Config) { c.Sizes = config.SizesFor(1 << 30); c.Sizes.Connections = 10 }, "a")
	served := 0
	for range 20 {
		c := dialFrom(t, "127.0.0.1", b.members["a"].ClientAddress())
		if _, err := io.WriteString(c, http2.ClientPreface); err != nil {
			continue
		}
		f := http2.NewFramer(c, c)
		_ = f.WriteSettings()
		_ = c.SetDeadline(time.Now().Add(200 * time.Millisecond))
		if _, err := f.ReadFrame(); err == nil {
			served++
		}
	}
	if served != 10 {
		t.Errorf("%d idle clients are served, want 10", served)
	}
}
