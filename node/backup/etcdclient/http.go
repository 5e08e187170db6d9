package etcdclient

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"raftsman.dev/node/store/kv"
)

// URLs adds a scheme to the endpoints that have none: https if c has a CA or a certificate, and http otherwise.
func (c Config) URLs(endpoints ...string) (urls []string) {
	scheme := "http://"
	if c.CA != nil || c.Cert != nil {
		scheme = "https://"
	}

	for _, endpoint := range endpoints {
		if !strings.Contains(endpoint, "://") {
			endpoint = scheme + endpoint
		}
		urls = append(urls, strings.TrimSuffix(endpoint, "/"))
	}
	return urls
}

// HTTPClient returns a client for the members' HTTP pages. It follows no redirects, so that a login goes only where the
// caller sends it. HTTPClient returns an error if a certificate or key is invalid.
func (c Config) HTTPClient(login Login) (*http.Client, error) {
	tlsConfig, err := c.TLS()
	return &http.Client{
		Transport:     loginTransport{next: &http.Transport{TLSClientConfig: tlsConfig}, login: login},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, err
}

// loginTransport adds a login to the requests that it is meant for.
type loginTransport struct {
	next  http.RoundTripper
	login Login
}

func (t loginTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.login.isFor(r.URL.String()) {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", t.login.Token)
	}
	return t.next.RoundTrip(r)
}

// probeTimeout limits how long the search for the cause of an error may delay that error.
const probeTimeout = time.Second

// CheckNotStandby returns an error with advice if an endpoint says that it belongs to a standby. Call it to explain why
// no endpoint has answered.
func (c Config) CheckNotStandby(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	results := make(chan error, len(c.Endpoints))
	for _, endpoint := range c.Endpoints {
		go func() {
			var err error
			if c.isStandby(ctx, endpoint) {
				err = fmt.Errorf("the cluster at %s is a standby, and serves no clients: use the cluster that serves, "+
					"or promote this one (raftsman promote, or kubectl raft promote), "+
					"which also takes back its switchover", endpoint)
			}
			results <- err
		}()
	}

	for range c.Endpoints {
		if err := <-results; err != nil {
			return err
		}
	}
	return nil
}

// isStandby reports whether the endpoint answers, and says that it belongs to a standby. A standby closes gRPC
// connections without a reason, so that clients move on to another cluster. Only its HTTP pages tell it from a member
// that is down.
func (c Config) isStandby(ctx context.Context, endpoint string) bool {
	client, err := c.HTTPClient(Login{})
	if err != nil {
		return false
	}
	probe := c.URLs(endpoint)[0] + "/readyz/serializable_read"
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, probe, nil)
	if err != nil {
		return false
	}
	request.Close = true // nothing reuses the connection

	response, err := client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()

	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<10))
	return err == nil && strings.Contains(string(text), kv.ErrStandby.Error())
}
