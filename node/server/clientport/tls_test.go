package clientport_test

import (
	"net/http"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
)

// TestPagesOverTLS: with TLS the client port also serves HTTP/1.1 and HTTP/2, with the same rules for certificates.
// gRPC works for clients that offer HTTP/1.1 too, as proxies do.
func TestPagesOverTLS(t *testing.T) {
	cluster := nodetest.NewCluster(t)
	one := nodetest.NewAuthority(t, "one")
	cert, key := one.SignLoopback("a")
	cluster.BootstrapWithTLS("a", cluster.WriteTLSFiles("a", cert, key, one), one.Client(one))
	address := cluster.Member("a").ClientAddress()

	for _, protocols := range [][]string{nil, {"http/1.1"}, {"h2", "http/1.1"}} {
		secure := one.Client(one)
		secure.NextProtos = protocols
		c := &http.Client{Transport: &http.Transport{TLSClientConfig: secure, ForceAttemptHTTP2: len(protocols) == 2}}
		p := nodetest.Fetch(t, c, "https://"+address+"/v3/kv/range", `{"key":"YQ=="}`)
		if p.Code != 200 || (p.Proto == "HTTP/2.0") != (len(protocols) == 2) {
			t.Errorf("%q: %d %s %s", protocols, p.Code, p.Proto, p.Text)
		}
		c.CloseIdleConnections()
	}

	plain := &http.Client{Transport: &http.Transport{}}
	p := nodetest.Fetch(t, plain, "http://"+address+"/health", "")
	if p.Code != 400 || !strings.Contains(p.Text, "https://") {
		t.Errorf("plain text: %d %s", p.Code, p.Text)
	}

	withoutCert := &http.Client{Transport: &http.Transport{TLSClientConfig: one.Client(nil)}}
	if resp, err := withoutCert.Get("https://" + address + "/health"); err == nil {
		resp.Body.Close()
		t.Errorf("a client without a certificate is accepted: %d", resp.StatusCode)
	}

	proxied := one.Client(one)
	proxied.NextProtos = []string{"http/1.1"} // and h2, which gRPC adds
	if err := cluster.TryRead("a", proxied); err != nil {
		t.Errorf("gRPC from a client that offers HTTP/1.1 too: %v", err)
	}
}
