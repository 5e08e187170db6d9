package objectstore

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	"raftsman.dev/api/pki"
	"raftsman.dev/api/textfile"
)

// credentialsIn returns the S3 credentials in dir, or the credentials from the environment if dir is "".
func credentialsIn(dir string) credentials.Provider {
	if dir != "" {
		return credentialFiles(dir)
	}

	return &providerChain{providers: []credentials.Provider{
		&credentials.EnvAWS{},
		&credentials.FileAWSCredentials{},
		&credentials.IAM{Client: identityClient()},
	}}
}

// identityClient returns an HTTP client for the services that issue temporary credentials, such as AWS STS and
// Microsoft Entra ID. It does not trust the location's CA, which applies only to the object store.
func identityClient() *http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig.RootCAs = defaultCAs()
	return &http.Client{Transport: transport, Timeout: 10 * time.Second}
}

// providerChain returns the credentials from the first provider that has any. It replaces minio-go's own chain, which
// would discard the providers' errors and send anonymous requests. It needs no lock, because minio-go serializes the
// calls.
type providerChain struct {
	providers []credentials.Provider
	current   credentials.Provider
	// value holds the credentials that current has returned last.
	value credentials.Value
	// nextRenewal is the earliest time at which a failed renewal is repeated.
	nextRenewal time.Time
}

// renewalPause is the time between failed renewals. All requests wait for a renewal, which may take until its timeout.
const renewalPause = 30 * time.Second

func (e *providerChain) IsExpired() bool {
	return e.current == nil || (e.current.IsExpired() && time.Now().After(e.nextRenewal))
}

func (e *providerChain) Retrieve() (credentials.Value, error) { return e.RetrieveWithCredContext(nil) }

// RetrieveWithCredContext renews the credentials. Temporary credentials are due for renewal after 80% of their
// lifetime. If the renewal fails, they stay in use until they really expire, so that a running upload can continue.
func (e *providerChain) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	err := e.renew(c)
	if err == nil {
		return e.value, nil
	}

	remaining := time.Until(e.value.Expiration)
	if remaining <= 0 {
		e.current = nil
		return credentials.Value{}, err
	}
	e.nextRenewal = time.Now().Add(min(renewalPause, remaining))
	return e.value, nil
}

// renew sets current and value from the first provider that has credentials.
func (e *providerChain) renew(c *credentials.CredContext) error {
	var unusable error
	for _, provider := range e.providers {
		v, err := provider.RetrieveWithCredContext(c)
		if err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
			e.current = provider
			e.value = v
			return nil
		}
		unusable = cmp.Or(unusable, explainProvider(provider, err))
	}
	return cmp.Or(unusable, errors.New("no credentials found: "+provideCredentials))
}

const provideCredentials = "specify a Secret or a directory that contains them, " +
	"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the Pod or the machine an IAM role"

// explainRole returns the error for a failed request for the credentials of an IAM role. The environment selects the
// service, in the same order as in minio-go. The error does not wrap err, because a network error would then be blamed
// on the object store's endpoint.
func explainRole(err error) error {
	reason := strings.TrimSuffix(err.Error(), ".")
	if response, ok := errors.AsType[credentials.ErrorResponse](err); ok {
		reason += " (" + response.STSError.Code + ")"
	}

	hasAgent := os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "" ||
		os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != ""
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return fmt.Errorf("no credentials from AWS STS for the role %s: %s; check that STS is reachable, "+
			"and that the role's trust policy allows the ServiceAccount", os.Getenv("AWS_ROLE_ARN"), reason)
	case hasAgent:
		return fmt.Errorf("no credentials from the agent of EKS Pod Identity or ECS: %s; check that the agent is "+
			"reachable and may assume the role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", reason)
	}
	return fmt.Errorf("no credentials found: %s (the request for the machine's role failed: %s)",
		provideCredentials, reason)
}

// explainProvider returns an error if the provider found credentials but could not use them, and nil if it found none.
// The provider for IAM roles is the last one, so its error is always worth reporting.
func explainProvider(provider credentials.Provider, err error) error {
	if _, isRole := provider.(*credentials.IAM); isRole && err != nil {
		return explainRole(err)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, isFileError := errors.AsType[*fs.PathError](err); isFileError {
		return unreadable("credentials", err)
	}

	// Without a home directory, the profile provider fails even though there are no files to read.
	_, isProfile := provider.(*credentials.FileAWSCredentials)
	_, homeErr := os.UserHomeDir()
	if isProfile && homeErr == nil {
		// Cut off the details, because the parser quotes the rejected line, which may contain a secret.
		reason, _, _ := strings.Cut(err.Error(), ": ")
		return fmt.Errorf("the AWS profile has no usable credentials (%s): "+
			"correct ~/.aws/credentials and ~/.aws/config, or AWS_PROFILE", reason)
	}
	return nil
}

// unreadable returns the error for a file that exists, but cannot be read.
func unreadable(what string, err error) error {
	if errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("cannot read the %s: %w; specify the directory that contains the file", what, err)
	}
	return fmt.Errorf("cannot read the %s: %w; make it a file that user ID %d can read", what, err, os.Geteuid())
}

// credentialFiles is a directory with one file for each credential value, such as a mounted Secret.
type credentialFiles string

// IsExpired always returns true, so that changed files take effect with the next request.
func (credentialFiles) IsExpired() bool { return true }

func (f credentialFiles) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return f.Retrieve()
}

func (f credentialFiles) Retrieve() (credentials.Value, error) {
	id, idErr := f.read("AWS_ACCESS_KEY_ID")
	secret, secretErr := f.read("AWS_SECRET_ACCESS_KEY")
	token, tokenErr := f.read("AWS_SESSION_TOKEN")
	if err := cmp.Or(idErr, secretErr, tokenErr); err != nil {
		return credentials.Value{}, unreadable("credentials", err)
	}

	v := credentials.Value{
		AccessKeyID:     id,
		SecretAccessKey: secret,
		SessionToken:    token,
		SignerType:      credentials.SignatureV4,
	}
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, fmt.Errorf("no credentials in %s: "+
			"create the Secret or the files, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", f)
	}
	return v, nil
}

// read returns the content of the named file, or "" if the file does not exist.
func (f credentialFiles) read(name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(string(f), name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return textfile.Value(text), err
}

// readCAs returns the CA certificates in file, or the default CAs if file is "".
func readCAs(file string) (*x509.CertPool, error) {
	if file == "" {
		return defaultCAs(), nil
	}

	pem, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, unreadable("CA", err)
	}

	if len(pem) == 0 {
		return nil, fmt.Errorf("no PEM certificate in %s: create the Secret with the key ca.crt, or the file", file)
	}

	cas, err := pki.ParseCertificates(pem)
	if err != nil {
		return nil, fmt.Errorf("cannot use the CA in %s: %w: correct the file or its Secret", file, err)
	}
	return pki.NewPool(cas), nil
}

// defaultCAs returns the system's CA certificates. If there are none, as in Raftsman's container image, it returns
// Mozilla's CA bundle.
func defaultCAs() *x509.CertPool {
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
