package node

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
)

func peerChecksum(parts ...[]byte) []byte {
	return binary.LittleEndian.AppendUint32(nil, crc32.Checksum(slices.Concat(parts...), crc32.MakeTable(crc32.Castagnoli)))
}

// helloOf returns a hello in the name of a member (see package transport).
func helloOf(m, to *Member, kind byte) []byte {
	b := append([]byte("RAFTPEER"), kind, 3, 3)
	for _, v := range []uint64{uint64(m.membership.Local.Cluster()), uint64(m.identity.Member), uint64(to.identity.Member), uint64(m.identity.Boot)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	b = append(b, 0, 0, 0, 0)
	return append(b, peerChecksum(b)...)
}

// recollectionOf returns the recollection of a member that has seen nothing of the receiver.
func recollectionOf(m *Member) []byte {
	b := make([]byte, 49)
	binary.LittleEndian.PutUint64(b, m.runID)
	return append(b, peerChecksum(b)...)
}

// sendToPeerPort reports whether the member answers with any data. Otherwise it has closed the connection.
func sendToPeerPort(t *testing.T, m *Member, config *tls.Config, data []byte) bool {
	t.Helper()
	c := dialFrom(t, "127.0.0.1", m.ports.Peer.Addr().String())
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	if config != nil {
		c = tls.Client(c, config)
	}
	_, _ = c.Write(data) // the read reports a failure
	_, err := io.ReadFull(c, make([]byte, 1))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the peer port neither answers nor closes the connection")
	}
	return err == nil
}

// wantPorts checks which ports of member a serve a caller.
func (c *tlsCluster) wantPorts(who string, config *tls.Config, want ...string) {
	c.t.Helper()
	m := c.members["a"]
	serves := func(address, path string) bool {
		r, err := httpClient(config).Get(baseURL(config, address) + path)
		return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
	}
	for port, served := range map[string]bool{
		"peer":    sendToPeerPort(c.t, m, config, helloOf(m, m, 3)),
		"admin":   serves(m.AdminAddress(), "/v1/status"),
		"client":  c.tryRead("a", grpcCredentials(config)) == nil || serves(m.ClientAddress(), "/version"),
		"metrics": serves(m.ports.Metrics.Addr().String(), "/metrics"),
	} {
		if served != slices.Contains(want, port) {
			c.t.Errorf("%s: served on the %s port: %v", who, port, served)
		}
	}
}

// TestEachPortAcceptsOnlyItsIdentity tries every kind of certificate on every port.
func TestEachPortAcceptsOnlyItsIdentity(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(c.withTLS, "a")
	for _, x := range []struct {
		leaf            pki.Leaf
		root, otherRoot *authority
		ports           []string
	}{
		{memberLeaf, c.memberRoot, c.clientRoot, []string{"peer"}},
		{operatorLeaf, c.memberRoot, c.clientRoot, []string{"admin"}},
		{clientLeaf, c.clientRoot, c.memberRoot, []string{"client", "metrics"}},
	} {
		who, old := x.leaf.CommonName, x.root.holder(x.leaf)
		old.MaxVersion = tls.VersionTLS12
		c.wantPorts(who, x.root.holder(x.leaf), x.ports...)
		c.wantPorts(who+" with TLS 1.2", old)
		c.wantPorts("expired "+who, x.root.expired().holder(x.leaf))
		c.wantPorts(who+" of the cluster's other root", x.otherRoot.holder(x.leaf))
		c.wantPorts(who+" of a foreign root with the same name", newAuthority(t, x.root.Certificate.Subject.CommonName).holder(x.leaf))
	}
	c.wantPorts("member of another cluster", c.memberRoot.holder(roleLeaf("other", pki.RoleMember)))
	c.wantPorts("operator of another cluster", c.memberRoot.holder(roleLeaf("other", pki.RoleOperator)))
	c.wantPorts("server", c.clientRoot.holder(serverLeaf))
	c.wantPorts("no certificate", &tls.Config{InsecureSkipVerify: true})
}

// TestForgedFramesNeedAMemberCertificate: a heartbeat with a higher term, in the name of another member, has no effect. The same
// bytes with a member's certificate show that they are well-formed.
func TestForgedFramesNeedAMemberCertificate(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(c.withTLS, "a", "b")
	target, sender, before := c.members["a"], c.members["b"], c.status("a")
	const forgedTerm = 100
	body := binary.BigEndian.AppendUint64([]byte{0x9a, forgedTerm, 0xcf}, uint64(sender.identity.Boot)) // msgpack
	body = append(body, 0, 0, 0, 0, 0, 0xc0, 0xc0, 0xc0)
	header := []byte{byte(len(body)), 0, 0, 0, 5, 0, 0, 0}
	forged := slices.Concat(helloOf(sender, target, 1), recollectionOf(sender), header, peerChecksum(header, body), body)
	for who, config := range map[string]*tls.Config{
		"plain text": nil, "no certificate": {InsecureSkipVerify: true}, "client": c.clientRoot.holder(clientLeaf), "operator": c.operatorTLS,
	} {
		if sendToPeerPort(t, target, config, forged) {
			t.Errorf("%s: the peer port answers", who)
		}
	}
	put(t, pb.NewKVClient(c.dial("a")), "k", "v")
	if s := c.status("a"); s.Term >= forgedTerm || s.State != before.State || len(s.Membership.Members) != 2 || len(target.Failed()) > 0 {
		t.Fatalf("the status was %+v and is %+v", before, s)
	}
	c.wait("the effect of the frame with a member's certificate", func() error {
		sendToPeerPort(t, target, c.memberRoot.holder(memberLeaf), forged)
		if term := c.status("a").Term; term < forgedTerm {
			return fmt.Errorf("term %d", term)
		}
		return nil
	})
}

// TestPeersNeedNoDNSNames: members accept each other although no name resolves, and their certificates name no host
// (etcd-io/etcd#8268).
func TestPeersNeedNoDNSNames(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(func(cfg *Config) {
		c.withTLS(cfg)
		cfg.ListenPeer = "127.0.0.9:0"
		cfg.LookupHost = func(context.Context, string) ([]string, error) { return nil, &net.DNSError{IsNotFound: true} }
	}, "a", "b")
	put(t, pb.NewKVClient(c.dial("b")), "k", "v")
}

// TestServerCertificateNeedsNoClientUsage: the JSON gateway and forwarding work with a certificate that is only for servers
// (etcd-io/etcd#9785).
func TestServerCertificateNeedsNoClientUsage(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(c.withTLS, "a", "b")
	if _, err := pb.NewLeaseClient(c.dial("a")).LeaseGrant(testContext(t), &pb.LeaseGrantRequest{ID: 7, TTL: 600}); err != nil {
		t.Fatal(err)
	}
	for name, m := range c.members {
		if p := fetch(t, httpClient(c.clientTLS), "https://"+m.ClientAddress()+"/v3/lease/timetolive", `{"ID":7}`); !strings.Contains(p.text, `"grantedTTL":"600"`) {
			t.Errorf("%s: %d %s", name, p.code, p.text)
		}
	}
}

// wantProbe requests a page of member a's metrics port as the kubelet does.
func (c *tlsCluster) wantProbe(path string, code int, text string) {
	c.t.Helper()
	p := fetch(c.t, httpClient(&tls.Config{InsecureSkipVerify: true}), "https://"+c.members["a"].ports.Metrics.Addr().String()+path, "")
	if p.code != code || p.text != text+"\n" {
		c.t.Errorf("%s: %d %q, want %d %q", path, p.code, p.text, code, text)
	}
}

// TestProbesNeedNoCertificate: the kubelet gets the verdict and nothing else, also from a member that cannot use its data
// directory (etcd-io/etcd#18477).
func TestProbesNeedNoCertificate(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(func(cfg *Config) { c.withTLS(cfg); cfg.Pprof = true }, "a")
	c.wantProbe("/livez", 200, "ok")
	c.wantProbe("/readyz?verbose", 200, "ok")
	for _, path := range []string{"/metrics", "/health", "/version", "/readyz/data_corruption", "/livez/../metrics", "/debug/pprof/"} {
		c.wantProbe(path, 403, "this page requires a client certificate")
	}
	c.stop("a")
	cfg := c.configs["a"]
	cfg.Managed = true
	c.write(filepath.Join(cfg.DataDir, "identity"), []byte("damaged"))
	c.start(cfg)
	c.wantProbe("/livez", 200, "ok")
	c.wantProbe("/readyz?exclude=data_corruption", 503, "failed")
	if s := c.status("a"); s.State != admin.StateCorrupt || s.TLS.Digest != pki.Digest(c.files) {
		t.Errorf("state %s, TLS %+v", s.State, s.TLS)
	}
}

// TestTLSNeverFallsBackToPlainText: without its files a member does not start. If they vanish later, it still requires TLS
// (etcd-io/etcd-operator#372).
func TestTLSNeverFallsBackToPlainText(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(c.withTLS, "a")
	c.wantPorts("plain text", nil)
	cfg := c.configs["a"]
	if err := os.RemoveAll(cfg.TLSDir); err != nil {
		t.Fatal(err)
	}
	c.members["a"].servers.certs.Reload()
	c.wantPorts("plain text, without files", nil)
	c.wantMetric("a", "raftsman_tls_reload_failed", 1)
	c.stop("a")
	cfg.Managed, cfg.Insecure = true, true
	if _, err := Start(cfg); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), "--tls-dir") {
		t.Errorf("a start without files: %v", err)
	}
}

// TestPortsServeDuringFlood: all ports serve their users while strangers hold more connections than the ports have places.
func TestPortsServeDuringFlood(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(func(cfg *Config) { c.withTLS(cfg); cfg.Default(); cfg.Sizes.Connections = 16 }, "a")
	m := c.members["a"]
	d := m.servers.descriptors
	for port, places := range map[net.Listener]int{m.ports.Client: 16, m.ports.Peer: d.Peer, m.ports.Admin: d.Admin, m.ports.Metrics: d.Metrics} {
		for range 5 * places { // waiting for their deadlines would exceed testTimeout
			_, _ = dialFrom(t, "127.0.0.2", port.Addr().String()).Write([]byte{0x16}) // begins a TLS handshake
		}
	}
	c.wantProbe("/livez", 200, "ok")
	c.wantPorts("member", c.memberRoot.holder(memberLeaf), "peer")
	c.wantPorts("operator", c.operatorTLS, "admin")
	c.wantPorts("client", c.clientTLS, "client", "metrics")
}
