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
	transport.TLSClientConfig.RootCAs, _ = rootsIn("") // for AWS STS; it cannot fail without a file
	identity := &credentials.IAM{Client: &http.Client{Transport: transport, Timeout: 10 * time.Second}}
	return credentials.New(environment{&credentials.Chain{Providers: []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, identity}}})
}

// environment is a chain of providers that fails if none has credentials. The library would send anonymous requests.
type environment struct{ *credentials.Chain }

func (e environment) Retrieve() (credentials.Value, error) { return e.RetrieveWithCredContext(nil) }

func (e environment) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	v, err := e.Chain.RetrieveWithCredContext(c)
	if err == nil && v.SignerType.IsAnonymous() {
		err = errors.New("no credentials found: name a Secret or a directory with them, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the Pod or the machine an identity")
	}
	return v, err
}

// credentialFiles is a directory with credentials, such as a mounted Secret.
type credentialFiles string

// IsExpired is always true, so that changed files take effect with the next request.
func (credentialFiles) IsExpired() bool { return true }

func (d credentialFiles) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return d.Retrieve()
}

func (d credentialFiles) Retrieve() (credentials.Value, error) {
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(string(d), name)) // a missing value is reported below
		return strings.TrimSpace(string(text))
	}
	v := credentials.Value{AccessKeyID: read("AWS_ACCESS_KEY_ID"), SecretAccessKey: read("AWS_SECRET_ACCESS_KEY"), SessionToken: read("AWS_SESSION_TOKEN"), SignerType: credentials.SignatureV4}
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, fmt.Errorf("no credentials in %s: create the Secret or the files, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", d)
	}
	return v, nil
}

// rootsIn returns the roots in a file. Without a file it returns those of the system, or Mozilla's: the image has none.
func rootsIn(file string) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if file != "" {
		if pem, err := os.ReadFile(file); err != nil || !pool.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("no PEM certificate in %s: create the Secret with the key ca.crt, or the file", file)
		}
		return pool, nil
	}
	if system, err := x509.SystemCertPool(); err == nil && !system.Equal(pool) {
		return system, nil
	}
	for root := range bundle.Roots() {
		if certificate, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(certificate, root.Constraint)
		}
	}
	return pool, nil
}
