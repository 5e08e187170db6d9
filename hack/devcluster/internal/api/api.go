// Package api is a minimal Kubernetes client for the setup of a development cluster: it reads, applies and deletes
// objects.
package api

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

// ErrNotFound is returned for HTTP status 404.
var ErrNotFound = errors.New("not found")

const (
	requestTimeout = 20 * time.Second
	maxAnswer      = 64 << 20
	maxMessage     = 2 << 10
)

// Client sends requests to one API server, with an administrator's certificate.
type Client struct {
	server func() string
	http   func() (*http.Client, error)
}

// New returns a client for the server at the https URL that server returns. ca, cert and key are files; the first
// request reads them.
func New(server func() string, ca, cert, key string) *Client {
	return &Client{
		server: server,
		http:   sync.OnceValues(func() (*http.Client, error) { return connect(ca, cert, key) }),
	}
}

func connect(ca, cert, key string) (*http.Client, error) {
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}

	root, err := os.ReadFile(ca)
	if err != nil {
		return nil, err
	}

	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(root) {
		return nil, fmt.Errorf("no certificate in %s", ca)
	}

	transport := &http.Transport{
		TLSClientConfig: &tls.Config{
			Certificates: []tls.Certificate{pair},
			RootCAs:      pool,
			MinVersion:   tls.VersionTLS12,
		},
		ForceAttemptHTTP2: true,
	}

	return &http.Client{Transport: transport, Timeout: requestTimeout}, nil
}

// Get reads the object at path into out, which may be nil.
func (c *Client) Get(ctx context.Context, path string, out any) error {
	return c.do(ctx, http.MethodGet, path, "", nil, out)
}

// Apply applies the YAML document to the object at path with server-side apply.
func (c *Client) Apply(ctx context.Context, path, yaml string) error {
	return c.do(ctx, http.MethodPatch, path+"?fieldManager=devcluster&force=true", "application/apply-patch+yaml",
		[]byte(yaml), nil)
}

// Delete deletes the object at path without a grace period. It is no error if the object does not exist.
func (c *Client) Delete(ctx context.Context, path string) error {
	err := c.do(ctx, http.MethodDelete, path+"?gracePeriodSeconds=0", "", nil, nil)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

func (c *Client) do(ctx context.Context, method, path, kind string, body []byte, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, c.server()+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if kind != "" {
		req.Header.Set("Content-Type", kind)
	}

	client, err := c.http()
	if err != nil {
		return err
	}

	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()

	data, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err != nil {
		return err
	}

	if res.StatusCode >= http.StatusMultipleChoices {
		err := fmt.Errorf("%s %s: %s: %s", method, path, res.Status, message(data))
		if res.StatusCode == http.StatusNotFound {
			err = fmt.Errorf("%w: %w", ErrNotFound, err)
		}
		return err
	}

	if out == nil {
		return nil
	}
	return json.Unmarshal(data, out)
}

// message returns the message of a Status object, or the start of the response if it is none.
func message(data []byte) string {
	var status struct{ Message string }
	if json.Unmarshal(data, &status) == nil && status.Message != "" {
		return status.Message
	}
	return strings.TrimSpace(string(data[:min(len(data), maxMessage)]))
}
