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

// certificateLifetime is long, because the certificates of a group are not renewed.
const certificateLifetime = 10 * 365 * 24 * time.Hour

func tlsDir(dataDir string) string { return filepath.Join(dataDir, "tls") }

// TLSArgs returns the flags that secure the peer and admin ports of a member with the certificates that Run has
// created.
func TLSArgs(dataDir string) []string {
	f := certs.Options{Dir: filepath.Join(tlsDir(dataDir), certs.DirMember)}.Files(certs.Peer)
	return []string{"--peer-cert-file=" + f.Cert, "--peer-key-file=" + f.Key, "--peer-trusted-ca-file=" + f.CA}
}

func operatorFiles(dataDir string) certs.Files {
	return certs.CredentialFiles(filepath.Join(tlsDir(dataDir), certs.DirOperator))
}

// prepareTLS creates the certificates of the group if it needs some, and returns the client for its admin ports.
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
