package local

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/node/server/certs"
)

// certificateLifetime is long because the certificates of a local cluster are never renewed.
const certificateLifetime = 10 * 365 * 24 * time.Hour

func tlsDir(dataDir string) string { return filepath.Join(dataDir, "tls") }

// TLSArgs returns the flags that make a member secure its peer and admin ports with the certificates that Run created
// in dataDir.
func TLSArgs(dataDir string) []string {
	f := certs.Options{Dir: filepath.Join(tlsDir(dataDir), certs.DirMember)}.Files(certs.Peer)
	return []string{"--peer-cert-file=" + f.Cert, "--peer-key-file=" + f.Key, "--peer-trusted-ca-file=" + f.CA}
}

// operatorFiles returns the paths of the client certificate that gives access to the admin ports.
func operatorFiles(dataDir string) certs.Files {
	return certs.CredentialFiles(filepath.Join(tlsDir(dataDir), certs.DirOperator))
}

// prepareTLS creates the certificates unless they exist or c.Plain is set, and returns a client for the admin ports.
func (c *Config) prepareTLS() (admin.Client, error) {
	if c.Plain {
		return admin.Client{HTTP: &http.Client{Timeout: adminTimeout}}, nil
	}

	err := certs.Create(tlsDir(c.DataDir), "local", []string{"localhost", "127.0.0.1"}, time.Now(), certificateLifetime)
	if err != nil && !errors.Is(err, os.ErrExist) {
		return admin.Client{}, err
	}

	config, err := certs.OperatorConfig(operatorFiles(c.DataDir))
	if err != nil {
		return admin.Client{}, err
	}
	transport := &http.Transport{TLSClientConfig: config}
	return admin.Client{HTTP: &http.Client{Timeout: adminTimeout, Transport: transport}}, nil
}

func (c *Config) adminURL(m launch.Member) string {
	if c.Plain {
		return "http://" + m.Admin
	}
	return "https://" + m.Admin
}
