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
	f := memberFiles(dataDir)
	return []string{"--peer-cert-file=" + f.Cert, "--peer-key-file=" + f.Key, "--peer-trusted-ca-file=" + f.CA}
}

func memberFiles(dataDir string) certs.Files {
	return certs.Options{Dir: filepath.Join(tlsDir(dataDir), certs.DirMember)}.Files(certs.Peer)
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

	if err := createCertificates(c.DataDir); err != nil && !errors.Is(err, os.ErrExist) {
		return admin.Client{}, err
	}

	config, err := certs.OperatorConfig(operatorFiles(c.DataDir))
	if err != nil {
		return admin.Client{}, err
	}
	transport := &http.Transport{TLSClientConfig: config}
	return admin.Client{HTTP: &http.Client{Timeout: adminTimeout, Transport: transport}}, nil
}

// createCertificates creates the certificates. If they exist, the error matches os.ErrExist.
func createCertificates(dataDir string) error {
	now := time.Now()
	err := certs.Create(tlsDir(dataDir), "local", []string{"localhost", "127.0.0.1"}, now, certificateLifetime)
	if err != nil {
		return err
	}

	// A member waits for files that were just modified, because they may be incomplete. These files are complete, and
	// that wait would double the time to start.
	f := memberFiles(dataDir)
	for _, path := range []string{f.Cert, f.Key, f.CA} {
		if err := os.Chtimes(path, time.Time{}, now.Add(-time.Minute)); err != nil {
			return err
		}
	}
	return nil
}

func (c *Config) adminURL(m launch.Member) string {
	if c.Plain {
		return "http://" + m.Admin
	}
	return "https://" + m.Admin
}
