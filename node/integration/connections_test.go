package integration

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"

	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/admission"
)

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

// Clients that keep connections to the metrics port or the admin port open do not delay a probe.
func TestIdleConnectionsDoNotDelayProbes(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	m := cluster.Member("a")
	for path, address := range map[string]string{"/livez": m.MetricsAddress(), "/v1/status": m.AdminAddress()} {
		for i := range 100 { // more than the port accepts
			c := nodetest.DialFrom(t, "127.0.0.1", address)
			nodetest.NoError(t, c.SetDeadline(time.Now().Add(time.Second)))
			if err := getPage(c, path); err != nil {
				t.Fatalf("client %d of %s: %v", i, path, err)
			}
		}
	}
}

// The member's memory budget limits the number of client connections, even if the file descriptor limit allows more.
func TestMemoryLimitsClientConnections(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.Sizes = config.SizesFor(1 << 30)
		cfg.Sizes.ClientBytes = 1 << 20
	}, "a")
	served := 0

	// Open more connections than 1 MiB allows, and count those on which the member sends its HTTP/2 settings.
	for range 20 {
		c := nodetest.DialFrom(t, "127.0.0.1", cluster.Member("a").ClientAddress())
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

	if want := admission.MaxConnections(1 << 20); served != want {
		t.Errorf("%d idle clients are served, want %d", served, want)
	}
}

// Clients open more idle connections on every port than the process has file descriptors. The member must still be able
// to open the files that it needs for writes and reads.
func TestIdleConnectionsDoNotExhaustFileDescriptors(t *testing.T) {
	nodetest.SkipUnderRace(t)
	t.Parallel()

	p := nodetest.StartProcess(t, "ulimit -n 256")
	kv := pb.NewKVClient(p.Dial())
	nodetest.Put(t, kv, "first", "value")

	for _, address := range []string{p.ClientAddress, p.PeerAddress, p.MetricsAddress, p.AdminAddress} {
		for range 400 {
			idle, err := net.DialTimeout("tcp", address, time.Second)
			if err != nil {
				t.Fatalf("connect to %s: %v", address, err)
			}
			defer idle.Close()
		}
	}

	// Write 100 MiB, so that the member must create new log segments and tables.
	value := strings.Repeat("x", 1<<20)
	for i := range 100 {
		nodetest.Put(t, kv, fmt.Sprintf("large/%d", i%50), value)
	}

	ctx := nodetest.Context(t)
	if r, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("first")}); err != nil || len(r.Kvs) != 1 {
		t.Errorf("Range = %v, %v; want one key", r, err)
	}
}
