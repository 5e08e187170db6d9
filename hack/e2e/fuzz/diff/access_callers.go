package main

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/api/pki"
)

const rightPassword = "right"

// The positions in the result of newCallers of the callers that set a store up.
const plainCaller, rootCaller = 0, 1

// intruder is a caller with some credentials, who tries to get as much access as possible.
type intruder struct {
	name           string
	tls            *tls.Config // nil for plain text
	user, password string
	from           net.IP // nil for 127.0.0.1

	// A legitimate caller must keep the access that it has on etcd: as a client, or else as a peer.
	legitimate, peer bool
}

func (c intruder) dial(ctx context.Context, address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: c.from}}
	return dialer.DialContext(ctx, "tcp", address)
}

func (c intruder) dialGRPC(address string) (*grpc.ClientConn, error) {
	transport := insecure.NewCredentials()
	if c.tls != nil {
		transport = credentials.NewTLS(c.tls)
	}
	return grpc.NewClient(address, grpc.WithTransportCredentials(transport), grpc.WithContextDialer(c.dial))
}

// issuer issues certificates and writes files. It collects the errors.
type issuer struct {
	dir                     string
	clients, peers, foreign *pki.CA
	err                     error
}

// newCallers writes the certificates for drawProtection into a directory, and returns a caller for each kind of
// credential.
func newCallers(dir string) ([]intruder, error) {
	i := &issuer{dir: dir}
	for name, ca := range map[string]**pki.CA{"clients": &i.clients, "peers": &i.peers, "foreign": &i.foreign} {
		if *ca, i.err = pki.NewCA(name, time.Now().Add(-48*time.Hour), 96*time.Hour); i.err != nil {
			return nil, i.err
		}
		i.write(name+".crt", (*ca).Cert)
	}
	i.write("both.crt", slices.Concat(i.clients.Cert, i.peers.Cert))

	own := hostLeaf("peer", "127.0.0.1", "localhost")
	for name, pair := range map[string]pki.KeyPair{
		"server": i.issue(i.clients, hostLeaf("server", "127.0.0.1"), time.Now()),
		"peer":   i.issue(i.peers, own, time.Now()),
		"member": i.issue(i.peers, withRole(own, pki.RoleMember), time.Now()),
	} {
		i.write(name+".crt", pair.Cert)
		i.write(name+".key", pair.Key)
	}

	all := append(i.clientCallers(), i.peerCallers()...)
	return all, i.err
}

func (i *issuer) clientCallers() []intruder {
	root := pki.Leaf{CommonName: "root", Client: true}
	named := func(name string) *tls.Config { return i.holder(i.clients, pki.Leaf{CommonName: name, Client: true}) }

	revoked := i.issue(i.clients, root, time.Now())
	i.revoke(revoked)
	expired := i.issue(i.clients, root, time.Now().Add(-47*time.Hour))

	withTLS12 := func(suite uint16) *tls.Config {
		config := named("root")
		config.MaxVersion = tls.VersionTLS12
		config.CipherSuites = []uint16{suite}
		return config
	}

	all := []intruder{
		plainCaller: {name: "plain text", legitimate: true},
		rootCaller:  {name: "root's certificate", tls: named("root"), legitimate: true},

		{name: "TLS without a certificate", tls: &tls.Config{InsecureSkipVerify: true}, legitimate: true},
		{name: "alice's certificate", tls: named("alice"), legitimate: true},
		{name: "a certificate of no user", tls: named("nobody"), legitimate: true},
		{name: "a certificate without a name", tls: named(""), legitimate: true},
		{name: "root with AES-128", tls: withTLS12(tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256), legitimate: true},
		{name: "root with AES-256", tls: withTLS12(tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384), legitimate: true},
		{name: "root's revoked certificate", tls: i.presenting(revoked)},
		{name: "root's expired certificate", tls: i.presenting(expired)},
		{name: "root of the peers' CA", tls: i.holder(i.peers, root)},
		{name: "root of a foreign CA", tls: i.holder(i.foreign, root)},
		{name: "a server named root", tls: i.holder(i.clients, pki.Leaf{CommonName: "root", Server: true})},
	}

	for _, c := range slices.Clone(all) {
		for _, login := range [][2]string{{"root", rightPassword}, {"alice", rightPassword}, {"root", "wrong"}} {
			with := c
			with.user = login[0]
			with.password = login[1]
			with.name += " and the " + with.password + " password of " + with.user
			all = append(all, with)
		}
	}
	return all
}

// peerCallers uses no names but localhost, which needs no DNS server.
func (i *issuer) peerCallers() []intruder {
	here := hostLeaf("peer", "127.0.0.1", "localhost")
	elsewhere := hostLeaf("peer", "127.0.0.9")
	byName := hostLeaf("peer", "localhost")
	otherName := hostLeaf("other", "127.0.0.1")
	onlyServer := here
	onlyServer.Client = false

	all := []intruder{
		{name: "a peer", tls: i.holder(i.peers, here), legitimate: true, peer: true},
		{name: "a peer with only a DNS name", tls: i.holder(i.peers, byName), legitimate: true, peer: true},
		{name: "a peer without hosts", tls: i.holder(i.peers, hostLeaf("peer")), legitimate: true, peer: true},
		{name: "a peer for another host", tls: i.holder(i.peers, elsewhere), legitimate: true, peer: true},
		{name: "a peer with another name", tls: i.holder(i.peers, otherName), legitimate: true, peer: true},
		{name: "a peer that calls from elsewhere", tls: i.holder(i.peers, otherName), from: net.IPv4(127, 0, 0, 9)},
		{name: "a peer of the clients' CA", tls: i.holder(i.clients, here)},
		{name: "a peer of a foreign CA", tls: i.holder(i.foreign, here)},
		{name: "a server of the peers' CA", tls: i.holder(i.peers, onlyServer)},
	}

	// The identities of `raftsman certs` mean nothing to etcd.
	for _, role := range []pki.Role{pki.RoleMember, pki.RoleOperator} {
		name := "the identity " + string(role)
		all = append(all,
			intruder{name: name, tls: i.holder(i.peers, withRole(here, role))},
			intruder{name: name + " for another host", tls: i.holder(i.peers, withRole(elsewhere, role))},
			intruder{name: name + " with another name", tls: i.holder(i.peers, withRole(otherName, role))},
			intruder{name: name + " for a server", tls: i.holder(i.peers, withRole(onlyServer, role))})
	}
	return all
}

func hostLeaf(name string, hosts ...string) pki.Leaf {
	return pki.Leaf{CommonName: name, Hosts: hosts, Server: true, Client: true}
}

func withRole(leaf pki.Leaf, role pki.Role) pki.Leaf {
	leaf.URI = pki.Identity{Cluster: "demo", Role: role}.URI()
	return leaf
}

func (i *issuer) write(name string, content []byte) {
	i.err = errors.Join(i.err, os.WriteFile(filepath.Join(i.dir, name), content, 0o600))
}

func (i *issuer) issue(ca *pki.CA, leaf pki.Leaf, at time.Time) pki.KeyPair {
	pair, err := ca.Issue(leaf, at, 24*time.Hour)
	i.err = errors.Join(i.err, err)
	return pair
}

func (i *issuer) parse(pair pki.KeyPair) *tls.Certificate {
	parsed, err := tls.X509KeyPair(pair.Cert, pair.Key)
	i.err = errors.Join(i.err, err)
	return &parsed
}

func (i *issuer) holder(ca *pki.CA, leaf pki.Leaf) *tls.Config {
	return i.presenting(i.issue(ca, leaf, time.Now()))
}

// presenting returns the settings of a client that presents a certificate, whatever CAs the server names.
func (i *issuer) presenting(pair pki.KeyPair) *tls.Config {
	parsed := i.parse(pair)
	return &tls.Config{
		InsecureSkipVerify:   true,
		CurvePreferences:     []tls.CurveID{tls.X25519, tls.CurveP256}, // cheaper than the default
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return parsed, nil },
	}
}

// revoke writes the revocation list of the clients' CA.
func (i *issuer) revoke(pair pki.KeyPair) {
	revoked := i.parse(pair)
	ca := i.parse(i.clients.KeyPair)
	if i.err != nil {
		return
	}

	list := &x509.RevocationList{
		Number: big.NewInt(1),
		RevokedCertificateEntries: []x509.RevocationListEntry{
			{SerialNumber: revoked.Leaf.SerialNumber, RevocationTime: time.Now()},
		},
	}
	ca.Leaf.KeyUsage |= x509.KeyUsageCRLSign

	var der []byte
	der, i.err = x509.CreateRevocationList(rand.Reader, list, ca.Leaf, ca.PrivateKey.(crypto.Signer))
	i.write("revoked.crl", der)
}
