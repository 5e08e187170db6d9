package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/config"
	"raftsman.dev/node/server/certs"
)

func (b *testCluster) write(path string, content []byte) {
	b.t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		b.t.Fatal(err)
	}
}

// tlsFiles writes a member's certificate and key, and the CA file with the first of clients, if any.
func (b *testCluster) tlsFiles(name string, cert, key []byte, clients ...*authority) certs.Files {
	b.t.Helper()
	path := func(kind string) string { return filepath.Join(b.dir, name+"."+kind) }
	f := certs.Files{Cert: path("crt"), Key: path("key")}
	b.write(f.Cert, cert)
	b.write(f.Key, key)
	if len(clients) > 0 {
		f.CA = path("ca")
		b.write(f.CA, clients[0].Cert)
	}
	return f
}

// tryRead sends a read request over a new connection.
func (b *testCluster) tryRead(name string, creds credentials.TransportCredentials) error {
	b.t.Helper()
	c, err := grpc.NewClient(b.members[name].ClientAddress(), grpc.WithTransportCredentials(creds))
	if err != nil {
		b.t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	_, err = pb.NewKVClient(c).Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	return err
}

func (b *testCluster) checkRejected(what, name string, creds credentials.TransportCredentials) {
	b.t.Helper()
	if err := b.tryRead(name, creds); status.Code(err) != codes.Unavailable {
		b.t.Fatalf("%s: not rejected: %v", what, err)
	}
}

// startWithTLS starts a cluster of one member with TLS, and waits until it serves clients.
func (b *testCluster) startWithTLS(files certs.Files, c *tls.Config) {
	b.t.Helper()
	cfg := b.config("a")
	cfg.Bootstrap, cfg.ClientTLS = true, files
	b.start(cfg)
	b.wait("the member to serve clients", func() error { return b.tryRead("a", credentials.NewTLS(c)) })
}

// TestTLS: with a certificate the client port accepts only TLS connections. Clients need no certificate.
func TestTLS(t *testing.T) {
	b, one, two := newTestCluster(t), newAuthority(t, "one"), newAuthority(t, "two")
	cert, key := one.issue("a")
	b.startWithTLS(b.tlsFiles("a", cert, key), one.client(nil))
	b.checkRejected("plain text", "a", insecure.NewCredentials())
	b.checkRejected("a client that trusts another authority", "a", credentials.NewTLS(two.client(nil)))
	if urls := b.members["a"].membership.Members().Members[0].ClientURLs; len(urls) != 1 || urls[0] != "https://"+b.members["a"].ClientAddress() {
		t.Fatalf("the client URLs are %q", urls)
	}
}

// TestTLSOfClients: with a CA file, clients need a certificate of that authority. The running member reloads the CA file, the
// certificate and the key when they change. It does not load a certificate without its matching key.
func TestTLSOfClients(t *testing.T) {
	b, one, two := newTestCluster(t), newAuthority(t, "one"), newAuthority(t, "two")
	cert, key := one.issue("a")
	files := b.tlsFiles("a", cert, key, one)
	ofOne, ofTwo := credentials.NewTLS(one.client(one)), credentials.NewTLS(one.client(two))
	b.startWithTLS(files, one.client(one))
	b.checkRejected("plain text", "a", insecure.NewCredentials())
	b.checkRejected("no certificate", "a", credentials.NewTLS(one.client(nil)))
	b.checkRejected("a certificate of another authority", "a", ofTwo)

	b.write(files.CA, two.Cert)
	b.wait("clients of the new authority", func() error { return b.tryRead("a", ofTwo) })
	b.checkRejected("a certificate of the previous authority", "a", ofOne)

	cert, key = two.issue("a")
	b.write(files.Cert, cert)
	b.write(files.CA, one.Cert)
	b.members["a"].servers.certs.Reload()
	if err, problem := b.tryRead("a", ofTwo), b.status("a").TLS.Problem; err != nil || !strings.Contains(problem, files.Key) {
		t.Fatalf("with half a pair: %v; reported problem: %q", err, problem)
	}
	b.write(files.Key, key)
	b.wait("the new certificate", func() error { return b.tryRead("a", credentials.NewTLS(two.client(one))) })
	b.checkRejected("a client that trusts only the authority of the previous server certificate", "a", ofOne)
}

// TestTLSBetweenMembers: with TLS, followers forward membership changes to the leader, also after a change of the
// leader. This works with mutual TLS, and with one certificate that all members share.
func TestTLSBetweenMembers(t *testing.T) {
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprintf("shared=%v", shared), func(t *testing.T) {
			b, one := newTestCluster(t), newAuthority(t, "one")
			cert, key := one.issue("all")
			issue := func(name string) certs.Files {
				if shared {
					return b.tlsFiles(name, cert, key)
				}
				cert, key := one.issue(name)
				return b.tlsFiles(name, cert, key, one)
			}
			b.checkMembersOverTLS(issue, one.client(one))
		})
	}
}

func (b *testCluster) checkMembersOverTLS(issue func(name string) certs.Files, client *tls.Config) {
	b.t.Helper()
	clusters := map[string]pb.ClusterClient{}
	for i, name := range []string{"a", "b", "c", "d", "e"} {
		cfg := b.config(name)
		cfg.Bootstrap, cfg.ClientTLS = i == 0, issue(name)
		m := b.start(cfg)
		conn, err := grpc.NewClient(m.ClientAddress(), grpc.WithTransportCredentials(credentials.NewTLS(client)))
		if err != nil {
			b.t.Fatal(err)
		}
		b.conns = append(b.conns, conn)
		clusters[name] = pb.NewClusterClient(conn)
	}
	b.join(clusters["a"], "b")
	b.join(clusters["a"], "c")
	follower := func() string {
		leader := b.leader()
		for _, name := range []string{"a", "b", "c"} {
			if name != leader && b.members[name] != nil {
				return name
			}
		}
		return ""
	}
	b.join(clusters[follower()], "d")
	b.stop(b.leader())
	b.wait("a change through a follower of the new leader", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		_, err := clusters[follower()].MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"http://" + b.members["e"].cfg.AdvertisePeer}, IsLearner: true})
		if status.Code(err) == codes.FailedPrecondition && strings.Contains(err.Error(), "exists") {
			return nil // an earlier try has added it
		}
		return err
	})
}

// TestInvalidTLSFlags: invalid TLS settings are rejected before the data directory is created. The error names the
// flag, the file and the remedy.
func TestInvalidTLSFlags(t *testing.T) {
	b, one := newTestCluster(t), newAuthority(t, "one")
	cert, key := one.issue("x")
	good := b.tlsFiles("good", cert, key)
	other, _ := one.issue("y")
	mixed := b.tlsFiles("mixed", other, key)
	for _, c := range []struct {
		files     certs.Files
		advertise string
		want      []string
	}{
		{certs.Files{Cert: good.Cert}, "", []string{"--client-cert-file", "--client-key-file", "private key"}},
		{certs.Files{Key: good.Key}, "", []string{"--client-key-file", "--client-cert-file"}},
		{certs.Files{CA: good.Cert}, "", []string{"--client-ca-file", "--client-cert-file"}},
		{mixed, "", []string{"--client-key-file " + mixed.Key, "does not match", mixed.Cert}},
		{good, "http://x:1", []string{"--advertise-client", "https://host:port"}},
		{certs.Files{}, "https://x:1", []string{"--advertise-client", "--client-cert-file"}},
	} {
		cfg := b.config("x")
		cfg.ClientTLS, cfg.AdvertiseClient = c.files, config.SplitList(c.advertise)
		m, err := Start(cfg)
		if err == nil {
			t.Error("started", m.Stop(context.Background()))
		}
		for _, word := range c.want {
			if !strings.Contains(fmt.Sprint(err), word) {
				t.Errorf("the error does not say %q: %v", word, err)
			}
		}
		if _, err := os.Stat(cfg.DataDir); !errors.Is(err, os.ErrNotExist) {
			t.Error("the data directory was touched:", err)
		}
	}
}
