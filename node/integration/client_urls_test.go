package integration

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/certs"
)

func setClientURLs(t *testing.T, cfg *node.Config, text string) {
	t.Helper()
	urls, err := config.ParseListenURLs(text)
	nodetest.NoError(t, err)
	nodetest.NoError(t, cfg.SetListenURLs(certs.Client, urls))
}

// gatewayServes reports whether the JSON gateway answers a read at an address.
func gatewayServes(t *testing.T, network, address string, secure *tls.Config) bool {
	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig:   secure,
		DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial(network, address)
		},
	}}

	url := nodetest.BaseURL(secure, "127.0.0.1") + "/v3/kv/range"
	return nodetest.Fetch(t, client, url, `{"key":"aw=="}`).Code == http.StatusOK
}

// A member that has no TCP port for clients serves gRPC and HTTP on its Unix socket, and forwards requests to the
// leader.
func TestFollowerOnUnixSocket(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	follower := cluster.Follower()
	cluster.RestartWith(follower, func(cfg *node.Config) {
		cfg.AdvertiseClient = nil
		setClientURLs(t, cfg, "unix://localhost:1")
	})

	conn, err := grpc.NewClient("unix:localhost:1", grpc.WithTransportCredentials(insecure.NewCredentials()))
	nodetest.NoError(t, err)
	defer conn.Close()

	ctx := nodetest.Context(t)
	leases := pb.NewLeaseClient(conn)
	nodetest.Expect(t, nil)(leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 600}))
	if lease, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1}); lease.GetTTL() <= 0 {
		t.Errorf("forwarded LeaseTimeToLive = %v, %v; want a positive TTL", lease, err)
	}

	if !gatewayServes(t, "unix", "localhost:1", nil) {
		t.Error("the gateway does not serve a read on the Unix socket")
	}
	if got := cluster.Member(follower).Config.AdvertiseClient; !slices.Equal(got, []string{"unix://localhost:1"}) {
		t.Errorf("AdvertiseClient = %v, want [unix://localhost:1]", got)
	}
}

// A plaintext listen URL does not make the URLs with TLS accept plaintext.
func TestEachClientURLHasItsScheme(t *testing.T) {
	t.Chdir(t.TempDir())
	cluster := nodetest.StartCluster(t, nil, "a")
	certified := cluster.RequireCertificates()("u")
	secure := cluster.Member("a").ClientAddress()
	both := nodetest.FreeAddress(t)

	cluster.RestartWith("a", func(cfg *node.Config) {
		cfg.AsEtcd = true
		setClientURLs(t, cfg, "https://"+secure+",http://"+both+",https://"+both+",unix://plain,unixs://secure")
	})

	for _, test := range []struct {
		network string
		address string
		isPlain bool
	}{
		{"tcp", secure, false},
		{"tcp", both, true},
		{"unix", "secure", false},
		{"unix", "plain", true},
	} {
		if got := gatewayServes(t, test.network, test.address, nil); got != test.isPlain {
			t.Errorf("%s serves plain text: %v, want %v", test.address, got, test.isPlain)
		}
		if !gatewayServes(t, test.network, test.address, certified) {
			t.Errorf("%s does not serve TLS", test.address)
		}
	}
}
