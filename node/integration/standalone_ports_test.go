package integration

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// Without an operator, the admin port lacks the operator's routes, and does not bypass the credentials that the client
// port requires.
func TestStandaloneAdminPortIsRestricted(t *testing.T) {
	t.Parallel()
	withCertificates := nodetest.StartCluster(t, nil, "a")
	withCertificates.RequireCertificates()

	// The name of each cluster says which credentials its clients need.
	for name, cluster := range map[string]*nodetest.Cluster{
		"nothing":      nodetest.StartCluster(t, nil, "a"),
		"passwords":    nodetest.StartAuthCluster(t, nil, "a").Cluster,
		"certificates": withCertificates,
	} {
		isOpen := name == "nothing"
		body := fmt.Sprintf(`{"clusterID":%q}`, cluster.Status("a").ClusterID)
		call := func(route, body string) int {
			url := "http://" + cluster.Member("a").AdminAddress() + "/v1/" + route
			return nodetest.Fetch(t, nodetest.HTTPClient(nil), url, body).Code
		}

		// The operator's routes never exist.
		for _, route := range []string{"access", "form", "open", "finalize", "migrate"} {
			if code := call(route, body); code != http.StatusNotFound {
				t.Errorf("clients need %s: status of %s = %d, want 404", name, route, code)
			}
		}

		// Membership changes, leadership transfers and the store hash are allowed only if clients need no credentials.
		for _, route := range []string{"change", "transfer"} {
			if code := call(route, body); (code == http.StatusForbidden) == isOpen {
				t.Errorf("clients need %s: status of %s = %d, want 403: %t", name, route, code, !isOpen)
			}
		}
		if code := call("status?hash=1", ""); (code == http.StatusOK) != isOpen {
			t.Errorf("clients need %s: status of the hash request = %d, want 200: %t", name, code, isOpen)
		}
	}
}

// A web page that makes its own host name resolve to loopback (DNS rebinding) gets neither the status nor a profile.
// Metrics and probes are served under any host name, because proxies need that.
func TestMetricsPortRejectsForeignHosts(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Pprof = true }, "a")

	for path, isPublic := range map[string]bool{
		"/v1/status":        false,
		"/v1/activity":      false,
		"/debug/pprof/heap": false,
		"/metrics":          true,
		"/readyz":           true,
	} {
		url := "http://" + cluster.Member("a").MetricsAddress() + path
		for host, isOwn := range map[string]bool{"localhost:1": true, "[::1]": true, "a": true, "page.example": false} {
			code := nodetest.Fetch(t, nodetest.HTTPClient(nil), url, "", "Host", host).Code
			if (code == http.StatusOK) != (isPublic || isOwn) {
				t.Errorf("status of %s for the host %s = %d, want 200: %t", path, host, code, isPublic || isOwn)
			}
		}
	}
}

// The status and the profiles require the same credentials as the client port.
func TestDiagnosticsRequireClientCredentials(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, func(cfg *node.Config) { cfg.Pprof = true }, "a")
	status := cluster.Member("a").ClientAddress() + "/v1/status"
	profile := cluster.Member("a").MetricsAddress() + "/debug/pprof/heap"

	checkStatusCode := func(config *tls.Config, page string, want int) {
		t.Helper()
		url := nodetest.BaseURL(config, page)
		if code := nodetest.Fetch(t, nodetest.HTTPClient(config), url, "").Code; code != want {
			t.Errorf("status of %s = %d, want %d", url, code, want)
		}
	}

	checkStatusCode(nil, status, http.StatusForbidden)

	certified := cluster.RequireCertificates()("u")
	checkStatusCode(certified, status, http.StatusOK)
	checkStatusCode(nil, profile, http.StatusForbidden)
	checkStatusCode(certified, profile, http.StatusOK)
}

// When a member runs as etcd without --insecure, a metrics port that other machines can reach serves only what etcd
// serves there.
func TestPublicMetricsPortAsEtcd(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.AsEtcd = true
		cfg.Pprof = true
		cfg.ListenMetrics = "192.0.2.1:0"
		cfg.Bind = func(address string) (net.Listener, error) {
			return net.Listen("tcp", strings.Replace(address, "192.0.2.1", "127.0.0.1", 1))
		}
	}, "a")

	for path, want := range map[string]int{
		"/metrics":          http.StatusOK,
		"/v1/status":        http.StatusForbidden,
		"/debug/pprof/heap": http.StatusForbidden,
	} {
		if code := cluster.MetricsPage("a", path).Code; code != want {
			t.Errorf("status of %s = %d, want %d", path, code, want)
		}
	}
}

// A watching client that pings every two seconds stays connected only if Keepalive.MinTime allows that rate.
func TestKeepaliveMinTime(t *testing.T) {
	t.Parallel()
	// With 0, MinTime has its default, which is longer than two seconds.
	for minTime, stays := range map[time.Duration]bool{0: false, time.Second: true} {
		nodetest.InVirtualTime(t, func(t *testing.T) {
			cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Keepalive.MinTime = minTime }, "a")
			conn, err := cluster.Network.Host("client").Dial(t.Context(), "tcp", cluster.Member("a").ClientAddress())
			nodetest.NoError(t, err)
			defer conn.Close()

			// gRPC for Go pings at most every ten seconds, so write raw frames to imitate other libraries.
			frames := beginRawWatch(t, conn)
			for i := 0; i < 8 && err == nil; i++ {
				<-time.After(2 * time.Second)
				err = pingAndAwaitAnswer(frames)
			}

			if (err == nil) != stays {
				t.Errorf("MinTime %v: ping error = %v, want the connection to stay open: %t", minTime, err, stays)
			}
		})
	}
}

// beginRawWatch writes the HTTP/2 frames that open a Watch stream on conn.
func beginRawWatch(t *testing.T, conn net.Conn) *http2.Framer {
	t.Helper()
	var block strings.Builder
	encoder := hpack.NewEncoder(&block)
	for _, field := range []hpack.HeaderField{
		{Name: ":method", Value: "POST"},
		{Name: ":scheme", Value: "http"},
		{Name: ":authority", Value: "localhost"},
		{Name: ":path", Value: pb.Watch_Watch_FullMethodName},
		{Name: "content-type", Value: "application/grpc"},
	} {
		nodetest.NoError(t, encoder.WriteField(field))
	}

	nodetest.Expect(t, nil)(io.WriteString(conn, http2.ClientPreface))
	frames := http2.NewFramer(conn, conn)
	nodetest.NoError(t, frames.WriteSettings())
	nodetest.NoError(t, frames.WriteHeaders(http2.HeadersFrameParam{
		StreamID:      1,
		BlockFragment: []byte(block.String()),
		EndHeaders:    true,
	}))
	return frames
}

func pingAndAwaitAnswer(frames *http2.Framer) error {
	if err := frames.WritePing(false, [8]byte{}); err != nil {
		return err
	}

	for {
		frame, err := frames.ReadFrame()
		if _, isAnswer := frame.(*http2.PingFrame); isAnswer || err != nil {
			return err
		}
	}
}
