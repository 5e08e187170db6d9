package members

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc/credentials"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node/server/certs"
)

const certificateLifetime = 24 * time.Hour

// tlsDir returns the directory of a group's certificates. `raftsman local` looks for them there.
func tlsDir(dir string) string { return filepath.Join(dir, "tls") }

// createCertificates creates the certificates of the group in dir, and returns the credentials of its clients.
func createCertificates(dir string, hosts []Host) (credentials.TransportCredentials, error) {
	addresses := []string{"127.0.0.1"}
	for _, h := range hosts {
		addresses = append(addresses, h.ClientIP, h.PeerIP)
	}
	if err := certs.Create(tlsDir(dir), "local", addresses, time.Now(), certificateLifetime); err != nil {
		return nil, err
	}

	files := rootFiles(dir)
	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		return nil, err
	}

	text, err := os.ReadFile(files.CA)
	if err != nil {
		return nil, err
	}

	roots, err := pki.ParseCertificates(text)
	if err != nil {
		return nil, err
	}

	return credentials.NewTLS(&tls.Config{
		MinVersion:   tls.VersionTLS13,
		RootCAs:      pki.NewPool(roots),
		Certificates: []tls.Certificate{pair},
	}), nil
}

func rootFiles(dir string) certs.Files {
	return certs.CredentialFiles(filepath.Join(tlsDir(dir), certs.DirClient))
}

// RootFiles returns the credentials of the user root, for a group with TLS.
func (g *Group) RootFiles() certs.Files { return rootFiles(g.Dir) }

// AdminClient returns a client with the operator's certificate, for the admin ports of a group with TLS.
func (g *Group) AdminClient() (admin.Client, error) {
	config, err := certs.OperatorConfig(certs.CredentialFiles(filepath.Join(tlsDir(g.Dir), certs.DirOperator)))
	return admin.Client{HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}, err
}

// ClientTLS issues a client certificate with a Common Name for a group with TLS, and returns the settings of its
// holder. The name need not be the name of a user.
func (g *Group) ClientTLS(name string) (*tls.Config, error) {
	path := filepath.Join(tlsDir(g.Dir), certs.DirCA, "client")
	cert, certErr := os.ReadFile(path + ".crt")
	key, keyErr := os.ReadFile(path + ".key")
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}

	root, err := pki.ParseCA(pki.KeyPair{Cert: cert, Key: key})
	if err != nil {
		return nil, err
	}

	issued, err := root.Issue(pki.Leaf{CommonName: name, Client: true}, time.Now(), certificateLifetime)
	if err != nil {
		return nil, err
	}

	pair, err := tls.X509KeyPair(issued.Cert, issued.Key)
	if err != nil {
		return nil, err
	}

	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		ServerName:   "127.0.0.1",
		RootCAs:      pki.NewPool([]*x509.Certificate{root.Certificate}),
		Certificates: []tls.Certificate{pair},
	}, nil
}

func memberFiles(dir string) (peer, client certs.Files) {
	o := certs.Options{Dir: filepath.Join(tlsDir(dir), certs.DirMember)}
	return o.Files(certs.Peer), o.Files(certs.Client)
}

// raftsmanTLSArgs returns the flags for mutual TLS on the client port. `raftsman local` adds those for the peer port.
func raftsmanTLSArgs(dir string) []string {
	_, client := memberFiles(dir)
	return []string{
		"--cert-file=" + client.Cert, "--key-file=" + client.Key, "--trusted-ca-file=" + client.CA,
		"--client-cert-auth",
	}
}

// raftsmanPeerTLSArgs returns the flags that `raftsman local` adds for mutual TLS on the peer port.
func raftsmanPeerTLSArgs(dir string) []string {
	peer, _ := memberFiles(dir)
	return []string{"--peer-cert-file=" + peer.Cert, "--peer-key-file=" + peer.Key, "--peer-trusted-ca-file=" + peer.CA}
}

// etcdTLSArgs returns the flags for mutual TLS on the peer and client ports. The JSON gateway is a client of its own
// member. It gets root's certificate, because the server's certificate is not valid for a client.
func etcdTLSArgs(dir string, gateway bool) []string {
	peer, client := memberFiles(dir)
	args := []string{
		"--peer-cert-file=" + peer.Cert, "--peer-key-file=" + peer.Key, "--peer-trusted-ca-file=" + peer.CA,
		"--peer-client-cert-auth",
		"--cert-file=" + client.Cert, "--key-file=" + client.Key, "--trusted-ca-file=" + client.CA,
		"--client-cert-auth",
	}
	if !gateway {
		return append(args, "--enable-grpc-gateway=false")
	}

	root := rootFiles(dir)
	return append(args, "--client-cert-file="+root.Cert, "--client-key-file="+root.Key)
}

func (s System) scheme() string {
	if s.TLS {
		return "https://"
	}
	return "http://"
}
