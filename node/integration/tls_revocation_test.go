package integration

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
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
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/nodetest"
)

// revocationList returns a DER-encoded CRL that revokes the certificates of the clients.
func revocationList(t *testing.T, a *nodetest.Authority, clients ...*tls.Config) []byte {
	t.Helper()
	ca, err := tls.X509KeyPair(a.Cert, a.Key)
	nodetest.NoError(t, err)
	ca.Leaf.KeyUsage |= x509.KeyUsageCRLSign

	list := &x509.RevocationList{Number: big.NewInt(1), NextUpdate: time.Now()}
	for _, client := range clients {
		serial := client.Certificates[0].Leaf.SerialNumber
		entry := x509.RevocationListEntry{SerialNumber: serial, RevocationTime: time.Now()}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}

	der, err := x509.CreateRevocationList(rand.Reader, list, ca.Leaf, ca.PrivateKey.(crypto.Signer))
	nodetest.NoError(t, err)
	return der
}

// clientOf returns the TLS settings of a client with a new certificate from a.
func clientOf(t *testing.T, a *nodetest.Authority) *tls.Config {
	t.Helper()
	return clientWithGrant(t, a, "")
}

// clientWithGrant is like clientOf, but writes grant (see pki.Grants) into the certificate. Unlike Authority.Client, it
// exposes the certificate in Certificates, where revocationList finds its serial number.
func clientWithGrant(t *testing.T, a *nodetest.Authority, grant string) *tls.Config {
	t.Helper()
	leaf := nodetest.ClientLeaf()
	leaf.Grant = grant
	pair, err := tls.X509KeyPair(a.Sign(leaf))
	nodetest.NoError(t, err)

	client := a.Client(nil)
	client.Certificates = []tls.Certificate{pair}
	client.GetClientCertificate = nil
	return client
}

// A member rejects revoked certificates. A new CRL also closes their open connections, and an invalid CRL changes
// nothing.
func TestRevokedCertificatesAreRejected(t *testing.T) {
	t.Parallel()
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
	checkHandshakeRejected(t, cluster, "a revoked certificate", "a", stolen)

	// Open a watch for two clients, and then revoke one of them.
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
	member.Certs.Reload(t.Context())

	nodetest.NoError(t, useWatch(good))
	if err := useWatch(stolenLater); status.Code(err) != codes.Unavailable {
		t.Errorf("open watch of a revoked certificate: error = %v, want Unavailable", err)
	}

	// An invalid file leaves the previous list in force, and is reported as a problem.
	for name, invalid := range map[string][]byte{
		"an empty file":           nil,
		"a truncated second list": slices.Concat(inPEM(stolen), inPEM(stolenLater)[:100]),
	} {
		nodetest.WriteFile(t, cfg.ClientCRL, invalid)
		member.Certs.Reload(t.Context())

		checkHandshakeRejected(t, cluster, "after "+name, "a", stolenLater)
		checkContains(t, "Problem after "+name, member.Certs.Status().Problem, "--client-crl-file")
	}
}

// A CRL in the TLS directory takes effect without a restart. It stays in force if its file is emptied or deleted, even
// across a restart, and ends only when the file contains pki.NoRevocationList.
func TestRevocationInDirectory(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a")
	stolen := clientOf(t, cluster.ClientCA)

	cluster.RollOut(map[string][]byte{pki.FileClientCRL: revocationList(t, cluster.ClientCA, stolen)}, func() {
		checkHandshakeRejected(t, cluster.Cluster, "a revoked certificate", "a", stolen)
		nodetest.NoError(t, cluster.TryRead("a", cluster.ClientTLS))
	})

	member := cluster.Member("a")

	// checkStillRevoked publishes the changed files, and checks that the stolen certificate is still rejected and that
	// the member reports the problem with the file.
	checkStillRevoked := func(problem string) {
		cluster.Publish("a")
		member.Certs.Reload(t.Context())

		checkHandshakeRejected(t, cluster.Cluster, "after client.crl "+problem, "a", stolen)
		if got := member.Certs.Status().Problem; !strings.Contains(got, "client.crl "+problem) {
			t.Errorf("got the problem %q, want that client.crl %s", got, problem)
		}
	}
	cluster.Files[pki.FileClientCRL] = nil
	checkStillRevoked("is empty")
	delete(cluster.Files, pki.FileClientCRL)
	checkStillRevoked("was deleted")

	// The missing list does not block a renewal.
	checkRenews := func() {
		cert, key := cluster.ClientCA.Sign(nodetest.ServerLeaf())
		cluster.Files[pki.FileServerCert] = cert
		cluster.Files[pki.FileServerKey] = key
		checkStillRevoked("was deleted")

		var served []byte
		client := cluster.ClientTLS.Clone()
		client.VerifyConnection = func(state tls.ConnectionState) error {
			served = state.PeerCertificates[0].Raw
			return nil
		}
		nodetest.NoError(t, cluster.TryRead("a", client))
		if renewed, _ := pem.Decode(cert); !slices.Equal(served, renewed.Bytes) {
			t.Error("without client.crl, the member does not serve its renewed certificate")
		}
	}
	checkRenews()

	restartOnceSaved := func(wantCopy bool) {
		nodetest.Eventually(t, "the copy of the list is up to date", func() error {
			if _, err := os.Stat(datadir.SavedCRL(cluster.Config("a").DataDir)); (err == nil) != wantCopy {
				return fmt.Errorf("the copy exists = %t, want %t", err == nil, wantCopy)
			}
			return nil
		})
		cluster.RestartWith("a", cluster.WithTLS)
		member = cluster.Member("a")
	}
	restartOnceSaved(true)
	checkHandshakeRejected(t, cluster.Cluster, "after a restart without client.crl", "a", stolen)
	checkStillRevoked("was deleted")
	checkRenews()

	cluster.RollOut(map[string][]byte{pki.FileClientCRL: []byte(pki.NoRevocationList + "\n")}, func() {
		nodetest.NoError(t, cluster.TryRead("a", stolen))
	})
	if got := member.Certs.Status().Problem; got != "" {
		t.Errorf("got the problem %q after client.crl has returned, want none", got)
	}

	// Once nothing is revoked, the file is optional again.
	delete(cluster.Files, pki.FileClientCRL)
	restartOnceSaved(false)
	nodetest.NoError(t, cluster.TryRead("a", stolen))
}

// The operator writes a grant into each client certificate that it issues: a serial number within the cluster's series.
// A file lists the last number issued and the numbers that are still valid. Removing a grant from that file, or
// withdrawing a CA, rejects new connections and closes open ones. Other certificates of the same user keep working.
func TestEndedGrantsAndWithdrawnCAsAreRejected(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	own, company := cluster.ClientCA, nodetest.NewAuthority(t, "company")
	cluster.Files[pki.FileClientCA] = slices.Concat(own.Cert, company.Cert)
	cluster.Bootstrap(cluster.WithTLS, "a")

	// The file below will end only the first three of these clients. The others have a grant that it lists, a grant
	// that is newer than the file, a grant from an unknown series, or no grant.
	issued := pki.Grants{Series: "own", Holders: map[string]uint64{"removed": 1, "kept": 2, "new": 3}}
	foreign := issued
	foreign.Series = "other"
	source := issued
	source.Series = "source"
	clients := map[string]*tls.Config{
		"removed":            clientWithGrant(t, own, issued.Of("removed")),
		"withdrawn":          clientOf(t, company),
		"removed at source":  clientWithGrant(t, own, source.Of("removed")),
		"kept at source":     clientWithGrant(t, own, source.Of("kept")),
		"kept":               clientWithGrant(t, own, issued.Of("kept")),
		"newer than a file":  clientWithGrant(t, own, issued.Of("new")),
		"of another cluster": clientWithGrant(t, own, foreign.Of("removed")),
		"without a grant":    clientOf(t, own),
	}
	// A client trusts only the CA that has issued its certificate, but the member's certificate comes from the other
	// CA.
	clients["withdrawn"].RootCAs = clients["kept"].RootCAs

	// Open a watch for each client.
	watches := map[string]pb.Watch_WatchClient{}
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{}}}
	useWatch := func(name string) error {
		_ = watches[name].Send(create) // Recv returns the reason
		_, err := watches[name].Recv()
		return err
	}
	for name, client := range clients {
		stream, err := pb.NewWatchClient(cluster.DialTLS("a", client)).Watch(nodetest.Context(t))
		nodetest.NoError(t, err)
		watches[name] = stream
		nodetest.NoError(t, useWatch(name))
	}

	// The file lists only grant 2, so grant 1 has ended. It also withdraws the company's CA.
	grants := pki.Grants{
		Series:       "own",
		Last:         2,
		Holders:      map[string]uint64{"kept": 2},
		WithdrawnCAs: []string{pki.Fingerprint(company.Certificate)},
		Source:       &pki.Grants{Series: "source", Last: 2, Holders: map[string]uint64{"kept": 2}},
	}
	cluster.RollOut(map[string][]byte{pki.FileClientGrants: grants.Encode()}, func() {})

	for name, client := range clients {
		revoked := name == "removed" || name == "withdrawn" || name == "removed at source"
		open, dialed := useWatch(name), cluster.TryRead("a", client)
		if (open != nil) != revoked || (dialed != nil) != revoked {
			t.Errorf("%s: open watch error = %v, new connection error = %v; want errors: %t",
				name, open, dialed, revoked)
		}
	}
}

func TestRevocationNeedsCAs(t *testing.T) {
	t.Parallel()
	cfg := nodetest.NewCluster(t).NewConfig("a")
	cfg.ClientCRL = "clients.crl"
	_, err := node.Start(cfg)
	checkErrorContains(t, "Start with a CRL but no CA", err, "--trusted-ca-file")
}
