package clientport_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/nodetest"
)

// TestOfferedProtocols: whatever a client offers besides h2, it can open more streams than the HTTP server allows, and
// its certificate identifies it. So does the certificate of an HTTP/2 client of the JSON gateway.
func TestOfferedProtocols(t *testing.T) {
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	certificateOf := cluster.RequireCertificates()

	for _, protocol := range []string{"grpc-exp", "http/1.1"} {
		secure := certificateOf("u")
		secure.NextProtos = []string{protocol} // and h2, which gRPC adds
		conn := cluster.DialTLS("a", secure)

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		for i := range 300 {
			if _, err := pb.NewWatchClient(conn).Watch(ctx); err != nil {
				t.Fatalf("%s: stream %d: %v", protocol, i+1, err)
			}
		}
		if _, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("a")}); err != nil {
			t.Errorf("%s: put: %v", protocol, err)
		}
		cancel()
	}

	browser := &http.Client{Transport: &http.Transport{TLSClientConfig: certificateOf("u"), ForceAttemptHTTP2: true}}
	defer browser.CloseIdleConnections()
	for path, body := range map[string]string{"/health": "", "/v3/kv/put": `{"key":"YQ=="}`} {
		p := nodetest.Fetch(t, browser, "https://"+cluster.Member("a").ClientAddress()+path, body)
		if p.Code != http.StatusOK || p.Proto != "HTTP/2.0" {
			t.Errorf("%s: %d %s %s", path, p.Code, p.Proto, p.Text)
		}
	}
}
