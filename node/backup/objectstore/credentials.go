package objectstore

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// credentialsIn returns the credentials in a directory, or those of the environment if it is "".
func credentialsIn(dir string) *credentials.Credentials {
	if dir != "" {
		return credentials.New(credentialFiles(dir))
	}

	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig.RootCAs = defaultRoots() // for AWS STS
	chain := &credentials.Chain{Providers: []credentials.Provider{
		&credentials.EnvAWS{},
		&credentials.FileAWSCredentials{},
		&credentials.IAM{Client: &http.Client{Transport: transport, Timeout: 10 * time.Second}},
	}}
	return credentials.New(environment{chain})
}

// environment is a chain of providers that fails if none has credentials. The library would send anonymous requests.
type environment struct{ *credentials.Chain }

func (e environment) Retrieve() (credentials.Value, error) { return e.RetrieveWithCredContext(nil) }

func (e environment) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	v, err := e.Chain.RetrieveWithCredContext(c)
	if err != nil {
		return v, err
	}
	if v.SignerType.IsAnonymous() {
		return v, errors.New("no credentials found: name a Secret or a directory with them, " +
			"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the Pod or the machine an identity")
	}
	return v, nil
}

// credentialFiles is a directory with credentials, such as a mounted Secret.
type credentialFiles string

// IsExpired is always true, so that changed files take effect with the next request.
func (credentialFiles) IsExpired() bool { return true }

func (f credentialFiles) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return f.Retrieve()
}

func (f credentialFiles) Retrieve() (credentials.Value, error) {
	v := credentials.Value{
		AccessKeyID:     f.read("AWS_ACCESS_KEY_ID"),
		SecretAccessKey: f.read("AWS_SECRET_ACCESS_KEY"),
		SessionToken:    f.read("AWS_SESSION_TOKEN"),
		SignerType:      credentials.SignatureV4,
	}
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, fmt.Errorf("no credentials in %s: "+
			"create the Secret or the files, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", f)
	}
	return v, nil
}

// read returns the value in one file, or "" if it cannot be read.
func (f credentialFiles) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(string(f), name)) // Retrieve reports a missing value
	return strings.TrimSpace(string(text))
}

// rootsIn returns the root certificates in a file, or the default ones if file is "".
func rootsIn(file string) (*x509.CertPool, error) {
	if file == "" {
		return defaultRoots(), nil
	}

	pool := x509.NewCertPool()
	pem, err := os.ReadFile(file)
	if err != nil || !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("no PEM certificate in %s: create the Secret with the key ca.crt, or the file", file)
	}
	return pool, nil
}

// defaultRoots returns the root certificates of the system, or Mozilla's if it has none, as in Raftsman's image.
func defaultRoots() *x509.CertPool {
	system, err := x509.SystemCertPool()
	if err == nil && !system.Equal(x509.NewCertPool()) {
		return system
	}

	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if certificate, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(certificate, root.Constraint)
		}
	}
	return pool
}
