package integration

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/listen"
)

// A member has four ports. With a TLS directory, as under the operator, each port admits one kind of caller: members on
// the peer port, the operator on the admin port, and clients on the client and metrics ports. Certificates for members
// and for the operator carry a Raftsman identity, which specifies the cluster and the role. An ordinary certificate, as
// used for etcd, has no such identity.
//
// The first functions encode the peer handshake by hand, so that tests can send it with any certificate.

func peerChecksum(parts ...[]byte) []byte {
	return binary.LittleEndian.AppendUint32(nil,
		crc32.Checksum(slices.Concat(parts...), crc32.MakeTable(crc32.Castagnoli)))
}

// helloOf returns the first handshake message of the peer protocol, as m would send it (see package transport). kind is
// connMessages for a connection that carries Raft messages, or connIdentity for one that only asks who answers.
func helloOf(m, to *nodetest.Member, kind byte) []byte {
	b := append([]byte("RAFTPEER"), kind)

	// The widest range of cluster versions, which overlaps every member's range.
	b = binary.LittleEndian.AppendUint16(b, 0)
	b = binary.LittleEndian.AppendUint16(b, math.MaxUint16)

	b = binary.LittleEndian.AppendUint64(b, uint64(m.Membership.Local.Cluster()))
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Identity.Member))
	b = binary.LittleEndian.AppendUint64(b, uint64(to.Identity.Member))
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Identity.Incarnation))

	const (
		refusal          = 0
		nameLength       = 0
		addressLength    = 0
		clientURLsLength = 0
	)
	b = append(b, refusal, nameLength, addressLength, clientURLsLength)
	return append(b, peerChecksum(b)...)
}

// peerRecordOf returns the second handshake message, as m would send it if it had never seen the receiver.
func peerRecordOf(m *nodetest.Member) []byte {
	const messageBytes = 49 // the run ID, followed by fields that are all zero
	b := make([]byte, messageBytes)
	binary.LittleEndian.PutUint64(b, m.PeerIdentity().RunID)
	return append(b, peerChecksum(b)...)
}

// heartbeatFrameOf returns a heartbeat from m whose fields are all zero. The term must be below 128, which msgpack
// encodes as a single byte.
func heartbeatFrameOf(m *nodetest.Member, term byte) []byte {
	const ( // msgpack's type bytes
		arrayOfThree  = 0x93
		emptyArray    = 0x90
		uint64Follows = 0xcf
	)
	const anyIncarnation = 0

	// The body is [term, sender's incarnation, receiver's incarnation], followed by the heartbeat's fields.
	body := []byte{arrayOfThree, term, uint64Follows}
	body = binary.BigEndian.AppendUint64(body, uint64(m.Identity.Incarnation))
	body = append(body, anyIncarnation, emptyArray)

	// The header has the length of the body, the kind of frame, and three reserved bytes.
	header := binary.LittleEndian.AppendUint32(nil, uint32(len(body)))
	header = append(header, frameHeartbeat, 0, 0, 0)
	return slices.Concat(header, peerChecksum(header, body), body)
}

// sendToPeerPort sends data to the peer port of m, and reports whether m responds. Otherwise m has closed the
// connection.
func sendToPeerPort(t *testing.T, m *nodetest.Member, config *tls.Config, data []byte) bool {
	t.Helper()
	c := nodetest.DialFrom(t, "127.0.0.1", m.PeerAddress())
	_ = c.SetDeadline(time.Now().Add(nodetest.Timeout))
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

// checkOnlyPortsServe checks that member a serves a caller with the TLS settings on exactly the ports in want. who
// describes the caller.
func checkOnlyPortsServe(t *testing.T, cluster *nodetest.TLSCluster, who string, config *tls.Config, want ...string) {
	t.Helper()
	m := cluster.Member("a")
	serves := func(address, path string) bool {
		r, err := nodetest.HTTPClient(config).Get(nodetest.BaseURL(config, address) + path)
		return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
	}

	for port, served := range map[string]bool{
		"peer":    sendToPeerPort(t, m, config, helloOf(m, m, connIdentity)),
		"admin":   serves(m.AdminAddress(), "/v1/status"),
		"client":  cluster.TryRead("a", config) == nil || serves(m.ClientAddress(), "/version"),
		"metrics": serves(m.MetricsAddress(), "/metrics"),
	} {
		if wantServed := slices.Contains(want, port); served != wantServed {
			t.Errorf("%s: served on the %s port = %t, want %t", who, port, served, wantServed)
		}
	}
}

// checkNoPortServes checks that member a rejects a caller with the TLS settings on all its ports.
func checkNoPortServes(t *testing.T, cluster *nodetest.TLSCluster, who string, config *tls.Config) {
	t.Helper()
	checkOnlyPortsServe(t, cluster, who, config)
}

// This test tries every kind of certificate on every port. A valid certificate works only on its own ports, and no port
// accepts it with an old TLS version, after its expiry, or from the wrong CA.
func TestEachPortAcceptsOnlyItsIdentity(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a")
	for _, x := range []struct {
		leaf        pki.Leaf
		ca, otherCA *nodetest.Authority
		ports       []string
	}{
		{nodetest.MemberLeaf(), cluster.MemberCA, cluster.ClientCA, []string{"peer"}},
		{nodetest.OperatorLeaf(), cluster.MemberCA, cluster.ClientCA, []string{"admin"}},
		{nodetest.ClientLeaf(), cluster.ClientCA, cluster.MemberCA, []string{"client", "metrics"}},
	} {
		who := x.leaf.CommonName
		old := x.ca.Presenting(x.leaf)
		old.MaxVersion = tls.VersionTLS12
		checkOnlyPortsServe(t, cluster, who, x.ca.Presenting(x.leaf), x.ports...)
		checkNoPortServes(t, cluster, who+" with TLS 1.2", old)
		checkNoPortServes(t, cluster, "expired "+who, x.ca.Expired().Presenting(x.leaf))
		checkNoPortServes(t, cluster, who+" of the cluster's other CA", x.otherCA.Presenting(x.leaf))
		checkNoPortServes(t, cluster, who+" of a foreign CA with the same name",
			nodetest.NewAuthority(t, x.ca.Certificate.Subject.CommonName).Presenting(x.leaf))
	}

	checkNoPortServes(t, cluster, "member of another cluster",
		cluster.MemberCA.Presenting(nodetest.RoleLeaf("other", pki.RoleMember)))
	checkNoPortServes(t, cluster, "operator of another cluster",
		cluster.MemberCA.Presenting(nodetest.RoleLeaf("other", pki.RoleOperator)))
	checkNoPortServes(t, cluster, "server", cluster.ClientCA.Presenting(nodetest.ServerLeaf()))
	checkNoPortServes(t, cluster, "no certificate", &tls.Config{InsecureSkipVerify: true})
}

// Members with ordinary certificates, as used for etcd, form a cluster. They accept only peers with the right CA, key
// usage, common name and host.
func TestOrdinaryPeerCertificates(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	ca := cluster.MemberCA
	leaf := func(name, host string) pki.Leaf {
		return pki.Leaf{CommonName: name, Hosts: []string{host, "127.0.0.1"}, Server: true, Client: true}
	}
	cluster.Bootstrap(func(cfg *node.Config) {
		cert, key := ca.Sign(leaf(cfg.Name, "peer.example"))
		cfg.PeerTLS = cluster.WriteTLSFiles(cfg.Name, cert, key, ca)
		cfg.PeerNames.CommonNames = []string{"a", "b"}
		cfg.PeerNames.Hosts = []string{"peer.example"}

		cert, key = cluster.ClientCA.Sign(nodetest.ServerLeaf())
		cfg.ClientTLS = cluster.WriteTLSFiles(cfg.Name+"-client", cert, key, cluster.ClientCA)
		cfg.MetricsOnlyTLS = true
	}, "a", "b")
	nodetest.Put(t, cluster.KV("b"), "k", "v")

	// A certificate that meets all conditions is accepted. Each of the other certificates violates one condition.
	peer := leaf("b", "peer.example")
	onlyClient := peer
	onlyClient.Server = false
	onlyServer := peer
	onlyServer.Client = false

	// Without Raftsman identities, the admin port accepts the same certificates as the peer port.
	checkOnlyPortsServe(t, cluster, "peer", ca.Presenting(peer), "peer", "admin")
	checkNoPortServes(t, cluster, "operator with another name", cluster.OperatorTLS)
	checkNoPortServes(t, cluster, "expired peer", ca.Expired().Presenting(peer))
	checkNoPortServes(t, cluster, "peer of another CA", nodetest.NewAuthority(t, "other").Presenting(peer))
	checkNoPortServes(t, cluster, "client of the peer CA", ca.Presenting(onlyClient))
	checkNoPortServes(t, cluster, "server of the peer CA", ca.Presenting(onlyServer))
	checkNoPortServes(t, cluster, "another name", ca.Presenting(leaf("c", "peer.example")))
	checkNoPortServes(t, cluster, "another host", ca.Presenting(leaf("b", "other.example")))

	// Under the operator, a member needs a certificate with an identity.
	cluster.Stop("a")
	cfg := cluster.Config("a")
	cfg.Managed = true
	_, err := node.Start(cfg)
	checkErrorContains(t, "Start under the operator", err, "does not identify a member")
}

// Both sides of a peer connection compare the other side's certificate with its address, by etcd's rules. Here the
// other side is always at 127.0.0.1, and the test varies the hosts in its certificate.
func TestPeerMustBeTheHostOfItsCertificate(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	ca := nodetest.NewAuthority(t, "company")
	cluster.Bootstrap(func(cfg *node.Config) {
		cert, key := ca.SignLoopback(cfg.Name)
		cfg.PeerTLS = cluster.WriteTLSFiles(cfg.Name, cert, key, ca)

		// In this fake DNS, 127.0.0.1 has the names here.example and, by reverse lookup, b.pods.example.
		cfg.LookupAddr = func(context.Context, string) ([]string, error) { return []string{"b.pods.example."}, nil }
		cfg.LookupHost = func(ctx context.Context, host string) ([]string, error) {
			if host == "hangs.example" {
				<-ctx.Done()
			}
			return map[string][]string{"here.example": {"127.0.0.1"}, "there.example": {"127.0.0.2"}}[host], nil
		}
	}, "a")

	// The second round turns off the check of incoming connections, and turns on discovery.
	for _, skip := range []bool{false, true} {
		cluster.RestartWith("a", func(cfg *node.Config) {
			if skip {
				cfg.AnyPeerAddress = true
				cfg.Discover = "peers.example:2380"
			}
		})
		m := cluster.Member("a")

		// isHere tells whether any of the hosts, which are separated by spaces, leads to 127.0.0.1.
		for hosts, isHere := range map[string]bool{
			"127.0.0.1":                  true,
			"127.0.0.2 here.example":     true,
			"hangs.example here.example": true,
			"*.pods.example":             true,
			"127.0.0.2":                  false,
			"there.example":              false,
			"*.ods.example":              false,
			"":                           false,
		} {
			leaf := pki.Leaf{CommonName: "b", Hosts: strings.Fields(hosts), Server: true, Client: true}

			// An incoming connection is also accepted if the certificate lists no host at all.
			accepts := sendToPeerPort(t, m, ca.Presenting(leaf), helloOf(m, m, connIdentity))
			if want := isHere || skip || hosts == ""; accepts != want {
				t.Errorf("certificate for %q, check skipped %t: accepted = %t, want %t", hosts, skip, accepts, want)
			}

			// For an outgoing connection, the certificate must list the dialed address itself. With discovery, members
			// dial IP addresses that a certificate cannot list in advance, so a DNS name of the address is enough.
			mayDial := hosts == "127.0.0.1" || (isHere && m.Config.Discover != "")
			if err := dialPeerWithCertificate(t, m, ca, leaf); (err == nil) != mayDial {
				t.Errorf("dialing a peer with a certificate for %q: error = %v, want success: %t", hosts, err, mayDial)
			}
		}
	}
}

// dialPeerWithCertificate makes m dial a server at 127.0.0.1 that presents a certificate for leaf.
func dialPeerWithCertificate(t *testing.T, m *nodetest.Member, ca *nodetest.Authority, leaf pki.Leaf) error {
	t.Helper()
	pair, err := tls.X509KeyPair(ca.Sign(leaf))
	nodetest.NoError(t, err)

	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // the member ends the handshakes early
	server.StartTLS()
	defer server.Close()

	conn, err := m.Certs.DialPeer(nodetest.Context(t), m.Config.Dial, server.Listener.Addr().String())
	if err != nil {
		return err
	}
	return conn.Close()
}

// Without --client-cert-auth, a certificate only admits the connection, and does not identify a user.
func TestCertificateNamesNoUserByDefault(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	cluster.ClientTLS = cluster.RequireCertificates()("root")
	nodetest.Put(t, cluster.KV("a"), "k", "v")

	cluster.RestartWith("a", func(cfg *node.Config) { cfg.ClientCertAuth = false })
	put := &pb.PutRequest{Key: []byte("k")}
	nodetest.Expect(t, rpctypes.ErrGRPCUserEmpty)(cluster.KV("a").Put(nodetest.Context(t), put))
	nodetest.Expect(t, nil)(cluster.KV("a").Put(cluster.Root, put))
}

// A member whose own certificate carries a Raftsman identity accepts a peer with an ordinary certificate only if it
// does not run under the operator.
func TestOperatorRequiresIdentities(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a")
	ordinary := cluster.MemberCA.Presenting(pki.Leaf{CommonName: "b", Server: true, Client: true})
	checkOnlyPortsServe(t, cluster, "without the operator", ordinary, "peer")

	cluster.Stop("a")
	cfg := cluster.Config("a")
	cfg.Managed = true
	cluster.Start(cfg)
	checkNoPortServes(t, cluster, "under the operator", ordinary)
	checkOnlyPortsServe(t, cluster, "member", cluster.MemberCA.Presenting(nodetest.MemberLeaf()), "peer")
}

// A forged heartbeat with a higher term has no effect without a member certificate. Sending the same bytes with a
// member certificate proves that they are well-formed.
func TestForgedFramesNeedAMemberCertificate(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a", "b")
	target := cluster.Member("a")
	sender := cluster.Member("b")
	before := cluster.Status("a")

	const forgedTerm = 100
	handshake := slices.Concat(helloOf(sender, target, connMessages), peerRecordOf(sender))
	forged := slices.Concat(handshake, heartbeatFrameOf(sender, forgedTerm))

	// None of these callers may get a response, or change the member's term.
	for who, config := range map[string]*tls.Config{
		"plain text":     nil,
		"no certificate": {InsecureSkipVerify: true},
		"client":         cluster.ClientCA.Presenting(nodetest.ClientLeaf()),
		"operator":       cluster.OperatorTLS,
	} {
		if sendToPeerPort(t, target, config, forged) {
			t.Errorf("%s: the peer port responded, want it to close the connection", who)
		}
	}

	nodetest.Put(t, cluster.KV("a"), "k", "v")
	s := cluster.Status("a")
	if s.Term >= forgedTerm {
		t.Fatalf("Term = %d, want less than the forged term %d", s.Term, forgedTerm)
	}
	checkEqual(t, "State", s.State, before.State)
	checkEqual(t, "number of members", len(s.Membership.Members), 2)
	checkEqual(t, "failures of a", len(target.Failed()), 0)

	// With a member certificate, the same bytes do raise the term.
	nodetest.Eventually(t, "the effect of the frame with a member's certificate", func() error {
		sendToPeerPort(t, target, cluster.MemberCA.Presenting(nodetest.MemberLeaf()), forged)
		if term := cluster.Status("a").Term; term < forgedTerm {
			return fmt.Errorf("Term = %d, want at least %d", term, forgedTerm)
		}
		return nil
	})
}

// Members accept each other although no DNS name resolves and their certificates contain no host name
// (etcd-io/etcd#8268).
func TestPeersNeedNoDNSNames(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(func(cfg *node.Config) {
		cluster.WithTLS(cfg)
		cfg.ListenPeer = "127.0.0.9:0"
		cfg.LookupHost = func(context.Context, string) ([]string, error) { return nil, &net.DNSError{IsNotFound: true} }
	}, "a", "b")
	nodetest.Put(t, cluster.KV("b"), "k", "v")
}

func TestPeerURLsShowTLS(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a")

	list, err := pb.NewClusterClient(cluster.Dial("a")).MemberList(nodetest.Context(t), &pb.MemberListRequest{})
	nodetest.NoError(t, err)
	if got := list.GetMembers()[0].GetPeerURLs()[0]; !strings.HasPrefix(got, "https://") {
		t.Errorf("peer URL = %s, want the scheme https", got)
	}
}

// The JSON gateway and request forwarding work with a certificate that is valid only for servers (etcd-io/etcd#9785).
func TestServerCertificateNeedsNoClientUsage(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a", "b")
	_, err := pb.NewLeaseClient(cluster.Dial("a")).LeaseGrant(nodetest.Context(t),
		&pb.LeaseGrantRequest{ID: 7, TTL: 600})
	nodetest.NoError(t, err)

	for name, m := range cluster.Members() {
		p := nodetest.Fetch(t, nodetest.HTTPClient(cluster.ClientTLS),
			"https://"+m.ClientAddress()+"/v3/lease/timetolive", `{"ID":7}`)
		if !strings.Contains(p.Text, `"grantedTTL":"600"`) {
			t.Errorf("%s answers %d %s, want a granted TTL of 600", name, p.Code, p.Text)
		}
	}
}

// checkProbe requests a path from member a's metrics port without a certificate, as the kubelet does.
func checkProbe(t *testing.T, cluster *nodetest.TLSCluster, path string, code int, text string) {
	t.Helper()
	p := nodetest.Fetch(t, nodetest.HTTPClient(&tls.Config{InsecureSkipVerify: true}),
		"https://"+cluster.Member("a").MetricsAddress()+path, "")
	if p.Code != code || p.Text != text+"\n" {
		t.Errorf("GET %s = %d %q, want %d %q", path, p.Code, p.Text, code, text)
	}
}

// Without a certificate, the kubelet gets the probe result and nothing else, even from a member that cannot use its
// data directory (etcd-io/etcd#18477).
func TestProbesNeedNoCertificate(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(func(cfg *node.Config) {
		cluster.WithTLS(cfg)
		cfg.Pprof = true
	}, "a")
	checkProbe(t, cluster, "/livez", 200, "ok")
	checkProbe(t, cluster, "/readyz?verbose", 200, "ok")

	for _, path := range []string{
		"/metrics", "/health", "/version", "/readyz/data_corruption", "/livez/../metrics", "/debug/pprof/",
		"/v1/status", "/v1/activity",
	} {
		checkProbe(t, cluster, path, 403, "this page requires a client certificate")
	}

	// Damage the data directory. The member is then alive but not ready, and the probe does not reveal the reason.
	cluster.Stop("a")
	cfg := cluster.Config("a")
	cfg.Managed = true
	nodetest.WriteFile(t, filepath.Join(cfg.DataDir, "member", "identity"), []byte("damaged"))
	cluster.Start(cfg)
	checkProbe(t, cluster, "/livez", 200, "ok")
	checkProbe(t, cluster, "/readyz?exclude=data_corruption", 503, "failed")
	s := cluster.Status("a")
	checkEqual(t, "State", s.State, admin.StateCorrupt)
	checkEqual(t, "TLS.Digest", s.TLS.Digest, pki.Digest(cluster.Files))
}

// A member does not start without its TLS files. If they vanish while it runs, it still requires TLS
// (etcd-io/etcd-operator#372).
func TestTLSNeverFallsBackToPlainText(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a")
	checkNoPortServes(t, cluster, "plain text", nil)

	cfg := cluster.Config("a")
	nodetest.NoError(t, os.RemoveAll(cfg.TLSDir))

	cluster.Member("a").Certs.Reload(t.Context())
	checkNoPortServes(t, cluster, "plain text, without files", nil)
	checkMetric(t, cluster, "a", "raftsman_tls_reload_failed", 1)

	cluster.Stop("a")
	cfg.Managed = true
	cfg.Insecure = true
	if _, err := node.Start(cfg); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), "--tls-dir") {
		t.Errorf("Start without TLS files: error = %v, want ErrNotExist that mentions --tls-dir", err)
	}
}

// All ports serve their legitimate users while unauthenticated clients hold more connections than the ports have
// connection slots.
func TestPortsServeDuringFlood(t *testing.T) {
	t.Parallel()
	const clientSlots = 16
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(func(cfg *node.Config) {
		cluster.WithTLS(cfg)
		cfg.Default()
		cfg.Sizes.ClientBytes = 1 << 20 // request memory for clientSlots connections
	}, "a")
	m := cluster.Member("a")
	d, err := listen.ProcessDescriptors()
	nodetest.NoError(t, err)

	for address, slots := range map[string]int{
		m.ClientAddress():  clientSlots,
		m.PeerAddress():    d.Peer,
		m.AdminAddress():   d.Admin,
		m.MetricsAddress(): d.Metrics,
	} {
		// Open so many connections that the callers below would time out if the port waited for each handshake's
		// deadline.
		for range 5 * slots {
			_, _ = nodetest.DialFrom(t, "127.0.0.2", address).Write([]byte{0x16}) // begins a TLS handshake
		}
	}

	checkProbe(t, cluster, "/livez", 200, "ok")
	checkOnlyPortsServe(t, cluster, "member", cluster.MemberCA.Presenting(nodetest.MemberLeaf()), "peer")
	checkOnlyPortsServe(t, cluster, "operator", cluster.OperatorTLS, "admin")
	checkOnlyPortsServe(t, cluster, "client", cluster.ClientTLS, "client", "metrics")
}
