package nodetest

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/server/certs"
)

// Authority is a test CA. The leaf certificates that it issues are valid for an hour from IssueTime.
type Authority struct {
	*pki.CA
	IssueTime time.Time
	t         testing.TB
}

// NewAuthority creates a CA with the given common name.
func NewAuthority(t testing.TB, name string) *Authority {
	t.Helper()
	ca, err := pki.NewCA(name, time.Now().Add(-24*time.Hour), 48*time.Hour)
	NoError(t, err)
	return &Authority{CA: ca, IssueTime: time.Now(), t: t}
}

// Expired returns a copy of the CA that issues certificates that have already expired.
func (a *Authority) Expired() *Authority {
	return &Authority{CA: a.CA, IssueTime: time.Now().Add(-2 * time.Hour), t: a.t}
}

// Sign issues a certificate, and returns it and its key in PEM format.
func (a *Authority) Sign(leaf pki.Leaf) (cert, key []byte) {
	a.t.Helper()
	pair, err := a.Issue(leaf, a.IssueTime, time.Hour)
	NoError(a.t, err)
	return pair.Cert, pair.Key
}

// SignLoopback issues a certificate for 127.0.0.1 that is valid for both servers and clients.
func (a *Authority) SignLoopback(commonName string) (cert, key []byte) {
	a.t.Helper()
	return a.Sign(pki.Leaf{CommonName: commonName, Hosts: []string{"127.0.0.1"}, Server: true, Client: true})
}

// Presenting returns a client TLS configuration that trusts any server and always presents a certificate for leaf,
// regardless of the CAs that the server asks for.
func (a *Authority) Presenting(leaf pki.Leaf) *tls.Config {
	a.t.Helper()
	pair, err := tls.X509KeyPair(a.Sign(leaf))
	NoError(a.t, err)

	return &tls.Config{
		InsecureSkipVerify:   true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
	}
}

// Client returns a client TLS configuration that trusts this CA. It presents a ClientLeaf certificate from issuer, or
// no certificate if issuer is nil.
func (a *Authority) Client(issuer *Authority) *tls.Config {
	config := &tls.Config{RootCAs: pki.NewPool([]*x509.Certificate{a.Certificate})}
	if issuer != nil {
		config.GetClientCertificate = issuer.Presenting(ClientLeaf()).GetClientCertificate
	}
	return config
}

// RoleLeaf describes a member or operator certificate for the named cluster.
func RoleLeaf(cluster string, role pki.Role) pki.Leaf {
	uri := pki.Identity{Cluster: cluster, Role: role}.URI()
	return pki.Leaf{CommonName: string(role), URI: uri, Server: true, Client: true}
}

// MemberLeaf describes the certificate of the members of a TLSCluster.
func MemberLeaf() pki.Leaf { return RoleLeaf("demo", pki.RoleMember) }

// OperatorLeaf describes the certificate of the operator of a TLSCluster.
func OperatorLeaf() pki.Leaf { return RoleLeaf("demo", pki.RoleOperator) }

// ServerLeaf describes the server certificate for a member's client port.
func ServerLeaf() pki.Leaf {
	return pki.Leaf{CommonName: "server", Hosts: []string{"127.0.0.1"}, Server: true}
}

// ClientLeaf describes the certificate of a client.
func ClientLeaf() pki.Leaf { return pki.Leaf{CommonName: "client", Client: true} }

// WriteTLSFiles writes the files for a member's Config.ClientTLS, which secures only the client port. If clientCA is
// not nil, clients must present a certificate from that CA.
func (c *Cluster) WriteTLSFiles(name string, cert, key []byte, clientCA *Authority) certs.Files {
	c.t.Helper()
	base := filepath.Join(c.dir, name)
	files := certs.Files{Cert: base + ".crt", Key: base + ".key"}
	WriteFile(c.t, files.Cert, cert)
	WriteFile(c.t, files.Key, key)

	if clientCA != nil {
		files.CA = base + ".ca"
		WriteFile(c.t, files.CA, clientCA.Cert)
	}
	return files
}

// BootstrapWithTLS starts a single-member cluster with TLS on its client port, and waits until a client with the given
// TLS configuration can read from it.
func (c *Cluster) BootstrapWithTLS(name string, files certs.Files, client *tls.Config) {
	c.t.Helper()
	cfg := c.NewConfig(name)
	cfg.InitialCluster = config.Alone(cfg.Name)
	cfg.ClientTLS = files
	c.Start(cfg)

	Eventually(c.t, "the member to serve clients", func() error { return c.TryRead(name, client) })
}

// RequireCertificates restarts the running members with mutual TLS on their client ports. The returned function creates
// a client TLS configuration that authenticates as the given user.
func (c *Cluster) RequireCertificates() func(user string) *tls.Config {
	c.t.Helper()
	ca := NewAuthority(c.t, "clients")
	for name := range c.Members() {
		cert, key := ca.SignLoopback(name)
		cfg := c.Config(name)
		cfg.ClientTLS = c.WriteTLSFiles(name, cert, key, ca)
		cfg.ClientCertAuth = true

		c.Stop(name)
		c.Start(cfg)
		c.AwaitReady(name)
	}

	return func(user string) *tls.Config {
		pair, err := tls.X509KeyPair(ca.SignLoopback(user))
		NoError(c.t, err)

		config := ca.Client(nil)
		config.Certificates = []tls.Certificate{pair}
		return config
	}
}

// TLSCluster is a cluster in which each member has a TLS directory that secures all its ports, as under the operator:
//
//	cluster := nodetest.NewTLSCluster(t)
//	cluster.Bootstrap(cluster.WithTLS, "a", "b", "c")
type TLSCluster struct {
	*Cluster
	MemberCA *Authority
	ClientCA *Authority
	Files    map[string][]byte // the contents of the TLS directory that Publish writes, by file name
}

// NewTLSCluster returns a cluster with new CAs and without members.
func NewTLSCluster(t testing.TB) *TLSCluster {
	t.Helper()
	c := &TLSCluster{
		Cluster:  NewCluster(t),
		MemberCA: NewAuthority(t, "members"),
		ClientCA: NewAuthority(t, "clients"),
	}
	c.Files = map[string][]byte{pki.FileMemberCA: c.MemberCA.Cert, pki.FileClientCA: c.ClientCA.Cert}
	c.Renew(c.MemberCA, c.ClientCA)
	return c
}

// WithTLS publishes the member's TLS directory and sets it in cfg.
func (c *TLSCluster) WithTLS(cfg *node.Config) { cfg.TLSDir = c.Publish(cfg.Name) }

// Renew issues new leaf certificates from the given CAs, and stores them in Files, OperatorTLS and ClientTLS.
func (c *TLSCluster) Renew(memberCA, clientCA *Authority) {
	c.Files[pki.FileMemberCert], c.Files[pki.FileMemberKey] = memberCA.Sign(MemberLeaf())
	c.Files[pki.FileServerCert], c.Files[pki.FileServerKey] = clientCA.Sign(ServerLeaf())
	c.OperatorTLS = memberCA.Presenting(OperatorLeaf())
	c.ClientTLS = clientCA.Client(clientCA)
}

// Publish replaces the member's TLS directory with Files, and returns its path. Like the kubelet, it swaps a symbolic
// link, so that a running member never sees a partial update.
func (c *TLSCluster) Publish(name string) string {
	c.t.Helper()
	version, err := os.MkdirTemp(c.dir, name+"-tls-")
	NoError(c.t, err)
	for file, content := range c.Files {
		WriteFile(c.t, filepath.Join(version, file), content)
	}

	link := version + ".link"
	dir := filepath.Join(c.dir, name+"-tls")
	NoError(c.t, os.Symlink(version, link))
	NoError(c.t, os.Rename(link, dir))
	return dir
}

// RollOut applies changes to Files, and makes the members reload them one at a time. It calls afterEach after each
// member.
func (c *TLSCluster) RollOut(changes map[string][]byte, afterEach func()) {
	c.t.Helper()
	maps.Copy(c.Files, changes)
	digest := pki.Digest(c.Files)

	for name, m := range c.members {
		c.Publish(name)
		m.Certs.Reload(c.t.Context())
		if s := c.Status(name).TLS; s.Digest != digest {
			c.t.Fatalf("%s reports %+v, want the digest %s", name, s, digest)
		}
		afterEach()
	}
}
