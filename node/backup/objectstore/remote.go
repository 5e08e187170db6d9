package objectstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/minio/minio-go/v7"
)

// maxAttempts is the number of times that a request is sent by the client libraries. retry.go adds more attempts.
const maxAttempts = 4

// maxIdleConnections is the number of connections that are kept for reuse. It exceeds the number of concurrent
// downloads in a restore.
const maxIdleConnections = 64

// remote holds what the S3 and Azure stores have in common: the parsed location and the timeouts.
type remote struct {
	location string
	scheme   string
	name     string // the bucket or container name
	prefix   string

	stallTimeout time.Duration
	resumePause  time.Duration
}

// parseRemote parses a location URL, and checks that it uses only the given parameters. form is an example of a valid
// location, for error messages.
func parseRemote(location, form string, parameters []string) (remote, url.Values, error) {
	u, err := url.Parse(location)
	if err != nil || u.Host == "" || u.User != nil || strings.Contains(u.Host, ":") || u.Fragment != "" {
		return remote{}, nil, fmt.Errorf("the location is not a valid URL: write it as %s, without credentials", form)
	}

	r := remote{
		location:     location,
		scheme:       u.Scheme,
		name:         u.Host,
		prefix:       strings.Trim(u.Path, "/"),
		stallTimeout: stallTimeout,
		resumePause:  firstResumePause,
	}
	if slices.Contains(strings.Split(r.prefix, "/"), "..") { // objects outside the bucket could never be listed
		return remote{}, nil, errors.New(`the prefix of the location is not valid: remove ".." from it`)
	}

	query, err := parseParameters(u.RawQuery, parameters)
	if err != nil {
		return remote{}, nil, fmt.Errorf("location %s: %w", &r, err)
	}
	return r, query, nil
}

func parseParameters(rawQuery string, known []string) (url.Values, error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return nil, err
	}

	if query.Has("sig") {
		return nil, fmt.Errorf("it contains a SAS token: remove the token, and set %s instead", azureSASName)
	}

	for name, values := range query {
		isKnown := slices.Contains(known, name)
		switch {
		case !isKnown && slices.Contains(s3Parameters, name):
			return nil, fmt.Errorf("the parameter %q is only for S3: remove it", name)
		case !isKnown:
			return nil, fmt.Errorf("the parameter %q is unknown: use %s", name, strings.Join(known, ", "))
		case len(values) > 1:
			return nil, fmt.Errorf("the parameter %q is repeated: specify it only once", name)
		case values[0] == "": // an unset variable would otherwise select AWS as the endpoint, or drop the encryption
			return nil, fmt.Errorf("the parameter %q is empty: specify a value, or remove it", name)
		}
	}
	return query, nil
}

// validEndpoint reports whether u consists only of an HTTP or HTTPS scheme, a host, and an optional port and path.
func validEndpoint(u *url.URL) bool {
	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	return isHTTP && u.Host != "" && u.User == nil && u.RawQuery == "" && u.Fragment == ""
}

func (r *remote) Location() string { return r.location }

func (r *remote) String() string { return r.url("") }

func (r *remote) key(name string) string { return path.Join(r.prefix, name) }

// prefixOf returns the key prefix of the objects in dir.
func (r *remote) prefixOf(dir string) string {
	return strings.TrimPrefix(path.Clean(r.key(dir))+"/", "./")
}

func (r *remote) url(name string) string { return r.scheme + "://" + path.Join(r.name, r.key(name)) }

// newTransport returns a transport that trusts the CAs in caFile, and whose connections fail when they stall.
func (r *remote) newTransport(secure bool, caFile string) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = maxIdleConnections
	if secure {
		transport.TLSClientConfig.RootCAs, err = readCAs(caFile)
		if err != nil {
			return nil, err
		}
	}

	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return deadlineConn{Conn: c, timeout: r.stallTimeout}, nil
	}
	return transport, nil
}

// stallTimeout is how long a connection may go without progress. Without it, an unresponsive server would block a
// transfer forever.
const stallTimeout = time.Minute

// deadlineConn is a connection that fails if neither reads nor writes make progress for timeout.
type deadlineConn struct {
	net.Conn
	timeout time.Duration
}

func (c deadlineConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // if the connection is closed, Read reports that
	return c.Conn.Read(p)
}

func (c deadlineConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout))
	return c.Conn.Write(p)
}

// statusAndCode extracts the HTTP status and the error code from an Azure SDK or minio-go error. The status is 0 if the
// server did not respond.
func statusAndCode(err error) (status int, code string) {
	if response, ok := errors.AsType[*azcore.ResponseError](err); ok {
		return response.StatusCode, response.ErrorCode
	}

	response := responseOf(err)
	return response.StatusCode, response.Code
}

// explainUnanswered adds the operation and advice to an error for which there is no server response.
func explainUnanswered(what string, err error) error {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, unreachable := errors.AsType[net.Error](err)
	_, isFileError := errors.AsType[*fs.PathError](err) // a PathError wraps an errno, which also implements net.Error

	switch {
	case untrusted:
		return fmt.Errorf("%s: %w; specify the server's CA certificate", what, err)
	case unreachable && !isFileError && !errors.Is(err, context.Canceled):
		return fmt.Errorf("%s: %w; check the endpoint, and that the server is running and reachable", what, err)
	}
	return fmt.Errorf("%s: %w", what, err)
}
