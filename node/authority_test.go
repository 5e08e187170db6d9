package node

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/api/pki"
)

// authority is a root for tests. Its leaves are valid for an hour from issueTime.
type authority struct {
	*pki.Root
	t         *testing.T
	issueTime time.Time
}

func newAuthority(t *testing.T, name string) *authority {
	t.Helper()
	root, err := pki.NewRoot(name, time.Now().Add(-24*time.Hour), 48*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return &authority{root, t, time.Now()}
}

// expired returns the same authority, but its leaves have expired.
func (a *authority) expired() *authority {
	return &authority{a.Root, a.t, time.Now().Add(-2 * time.Hour)}
}

func (a *authority) sign(leaf pki.Leaf) (cert, key []byte) {
	a.t.Helper()
	pair, err := a.Issue(leaf, a.issueTime, time.Hour)
	if err != nil {
		a.t.Fatal(err)
	}
	return pair.Cert, pair.Key
}

// issue creates a certificate for 127.0.0.1, for use by servers and clients. It returns certificate and key as PEM.
func (a *authority) issue(name string) (cert, key []byte) {
	return a.sign(pki.Leaf{CommonName: name, Hosts: []string{"127.0.0.1"}, Server: true, Client: true})
}

// holder returns the settings of a client that trusts any server. It presents the leaf whatever roots the server names.
func (a *authority) holder(leaf pki.Leaf) *tls.Config {
	a.t.Helper()
	pair, err := tls.X509KeyPair(a.sign(leaf))
	if err != nil {
		a.t.Fatal(err)
	}
	return &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }}
}

// client returns the TLS configuration of a client that trusts this authority. The client presents a certificate of
// authority own, or none if that is nil.
func (a *authority) client(own *authority) *tls.Config {
	c := &tls.Config{RootCAs: pki.NewPool([]*x509.Certificate{a.Certificate})}
	if own != nil {
		c.GetClientCertificate = own.holder(clientLeaf).GetClientCertificate
	}
	return c
}

func roleLeaf(cluster string, role pki.Role) pki.Leaf {
	return pki.Leaf{CommonName: string(role), URI: pki.Identity{Cluster: cluster, Role: role}.URI(), Server: true, Client: true}
}

var (
	memberLeaf, operatorLeaf = roleLeaf("demo", pki.RoleMember), roleLeaf("demo", pki.RoleOperator)
	serverLeaf               = pki.Leaf{CommonName: "server", Hosts: []string{"127.0.0.1"}, Server: true}
	clientLeaf               = pki.Leaf{CommonName: "client", Client: true}
)

// tlsCluster is a cluster whose members each have a TLS directory.
type tlsCluster struct {
	*testCluster
	memberRoot, clientRoot *authority
	files                  map[string][]byte // what publish writes
}

func newTLSCluster(t *testing.T) *tlsCluster {
	c := &tlsCluster{newTestCluster(t), newAuthority(t, "members"), newAuthority(t, "clients"), map[string][]byte{}}
	c.files[pki.FileMemberCA], c.files[pki.FileClientCA] = c.memberRoot.Cert, c.clientRoot.Cert
	c.renew(c.memberRoot, c.clientRoot)
	return c
}

// renew replaces all leaves, including those of status and dial.
func (c *tlsCluster) renew(memberRoot, clientRoot *authority) {
	c.files[pki.FileMemberCert], c.files[pki.FileMemberKey] = memberRoot.sign(memberLeaf)
	c.files[pki.FileServerCert], c.files[pki.FileServerKey] = clientRoot.sign(serverLeaf)
	c.operatorTLS, c.clientTLS = memberRoot.holder(operatorLeaf), clientRoot.client(clientRoot)
}

// publish writes the TLS directory of a member, and returns its path.
func (c *tlsCluster) publish(name string) string {
	dir := filepath.Join(c.dir, name+"-tls")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		c.t.Fatal(err)
	}
	for file, text := range c.files {
		c.write(filepath.Join(dir, file), text)
	}
	return dir
}

func (c *tlsCluster) withTLS(cfg *Config) { cfg.TLSDir = c.publish(cfg.Name) }

// rollOut changes files on one member after the other, and calls between after each. It does not wait for their timers.
func (c *tlsCluster) rollOut(changes map[string][]byte, between func()) {
	c.t.Helper()
	maps.Copy(c.files, changes)
	for name, m := range c.members {
		c.publish(name)
		m.servers.certs.Reload()
		if s := c.status(name).TLS; s.Digest != pki.Digest(c.files) {
			c.t.Fatalf("%s reports %+v, want the digest %s", name, s, pki.Digest(c.files))
		}
		between()
	}
}

// In httpClient, baseURL and grpcCredentials a nil config stands for plain text.

func httpClient(config *tls.Config) *http.Client {
	return &http.Client{Timeout: testTimeout, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
}

func baseURL(config *tls.Config, address string) string {
	if config == nil {
		return "http://" + address
	}
	return "https://" + address
}

func grpcCredentials(config *tls.Config) credentials.TransportCredentials {
	if config == nil {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(config)
}
