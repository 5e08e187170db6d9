package certs_test

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
)

// revocationList returns a list in DER that revokes the certificates of clients.
func revocationList(t *testing.T, a *nodetest.Authority, clients ...*tls.Config) []byte {
	t.Helper()
	root, err := tls.X509KeyPair(a.Cert, a.Key)
	nodetest.NoError(t, err)
	root.Leaf.KeyUsage |= x509.KeyUsageCRLSign

	list := &x509.RevocationList{Number: big.NewInt(1), NextUpdate: time.Now()}
	for _, client := range clients {
		serial := client.Certificates[0].Leaf.SerialNumber
		entry := x509.RevocationListEntry{SerialNumber: serial, RevocationTime: time.Now()}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}

	der, err := x509.CreateRevocationList(rand.Reader, list, root.Leaf, root.PrivateKey.(crypto.Signer))
	nodetest.NoError(t, err)
	return der
}

func clientOf(t *testing.T, a *nodetest.Authority) *tls.Config {
	t.Helper()
	pair, err := tls.X509KeyPair(a.Sign(nodetest.ClientLeaf()))
	nodetest.NoError(t, err)

	client := a.Client(nil)
	client.Certificates = []tls.Certificate{pair}
	client.GetClientCertificate = nil
	return client
}

// TestRevocation: a member rejects revoked certificates. A new list also closes their open connections, and an invalid
// one changes nothing.
func TestRevocation(t *testing.T) {
	cluster := nodetest.NewCluster(t)
	one := nodetest.NewAuthority(t, "one")
	good := clientOf(t, one)
	stolen := clientOf(t, one)
	stolenLater := clientOf(t, one)

	cert, key := one.SignLoopback("a")
	cfg := cluster.NewConfig("a")
	cfg.InitialCluster = config.Alone(cfg.Name)
	cfg.ClientTLS = cluster.WriteTLSFiles("a", cert, key, one)
	cfg.ClientCRL = filepath.Join(t.TempDir(), "clients.crl")
	nodetest.WriteFile(t, cfg.ClientCRL, revocationList(t, one, stolen))
	member := cluster.Start(cfg)

	nodetest.Eventually(t, "a valid certificate", func() error { return cluster.TryRead("a", good) })
	checkRejected(t, cluster, "a revoked certificate", "a", stolen)

	watches := map[*tls.Config]pb.Watch_WatchClient{}
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{}}}
	useWatch := func(client *tls.Config) error {
		_ = watches[client].Send(create) // Recv returns the reason
		_, err := watches[client].Recv()
		return err
	}
	for _, client := range []*tls.Config{good, stolenLater} {
		stream, err := pb.NewWatchClient(cluster.DialTLS("a", client)).Watch(nodetest.Context(t))
		nodetest.NoError(t, err)
		watches[client] = stream
		nodetest.NoError(t, useWatch(client))
	}

	inPEM := func(client *tls.Config) []byte {
		return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: revocationList(t, one, client)})
	}
	nodetest.WriteFile(t, cfg.ClientCRL, slices.Concat(inPEM(stolen), inPEM(stolenLater)))
	member.Certs.Reload()

	nodetest.NoError(t, useWatch(good))
	if err := useWatch(stolenLater); status.Code(err) != codes.Unavailable {
		t.Errorf("the open connection of a revoked certificate: %v", err)
	}

	nodetest.WriteFile(t, cfg.ClientCRL, nil)
	member.Certs.Reload()
	checkRejected(t, cluster, "after an invalid list", "a", stolenLater)
	if problem := member.Certs.Status().Problem; !strings.Contains(problem, "--client-crl-file") {
		t.Errorf("the reported problem is %q", problem)
	}
}

// TestRevocationInDirectory: a list in the TLS directory takes effect without a restart, and an empty file ends it.
func TestRevocationInDirectory(t *testing.T) {
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a")
	stolen := clientOf(t, cluster.ClientRoot)

	cluster.RollOut(map[string][]byte{pki.FileClientCRL: revocationList(t, cluster.ClientRoot, stolen)}, func() {
		checkRejected(t, cluster.Cluster, "a revoked certificate", "a", stolen)
		nodetest.NoError(t, cluster.TryRead("a", cluster.ClientTLS))
	})
	cluster.RollOut(map[string][]byte{pki.FileClientCRL: nil}, func() {
		nodetest.NoError(t, cluster.TryRead("a", stolen))
	})
}

func TestRevocationNeedsRoots(t *testing.T) {
	cfg := nodetest.NewCluster(t).NewConfig("a")
	cfg.ClientCRL = "clients.crl"
	if _, err := node.Start(cfg); err == nil || !strings.Contains(err.Error(), "--trusted-ca-file") {
		t.Errorf("a list without roots: %v", err)
	}
}
