package etcdclient

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/textfile"
	"raftsman.dev/node/store/kv"
)

// A standby closes gRPC connections without a reason, so that clients move on to another cluster. Only its HTTP pages
// tell it from a member that is down.

// probeTimeout limits how long the question whether an endpoint is a standby may delay an error.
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

// isStandby reports whether the endpoint answers, and says that it belongs to a standby.
func (c Config) isStandby(ctx context.Context, endpoint string) bool {
	client, base, err := c.httpClient(endpoint)
	if err != nil {
		return false
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/readyz/serializable_read", nil)
	if err != nil {
		return false
	}
	response, err := client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()

	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<10))
	return err == nil && strings.Contains(string(text), kv.ErrStandby.Error())
}

// httpClient returns a client that contacts only the endpoint, and the endpoint's base URL.
func (c Config) httpClient(endpoint string) (_ *http.Client, base string, _ error) {
	tlsConfig, err := c.TLS()
	client := &http.Client{
		Transport:     &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}

	base = strings.TrimSuffix(endpoint, "/")
	switch {
	case strings.Contains(base, "://"):
		return client, base, err
	case tlsConfig != nil:
		return client, "https://" + base, err
	}
	return client, "http://" + base, err
}

// logInAtStandby is LogIn for a standby, which issues no tokens, and takes the password with each request instead.
func (c Config) logInAtStandby(ctx context.Context, endpoint string) (Login, error) {
	login, err := c.tryPassword(ctx, endpoint, c.User, c.Password)

	user, password := textfile.Value([]byte(c.User)), textfile.Value([]byte(c.Password))
	if isPadded := user != c.User || password != c.Password; isPadded && errors.Is(err, rpctypes.ErrAuthFailed) {
		return c.tryPassword(ctx, endpoint, user, password) // as in Dial
	}
	return login, err
}

func (c Config) tryPassword(ctx context.Context, endpoint, user, password string) (Login, error) {
	client, base, err := c.httpClient(endpoint)
	if err != nil {
		return Login{}, err
	}
	login := Login{Token: "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))}
	client.Transport = loginTransport{next: client.Transport, login: login}

	status, err := admin.Client{HTTP: client}.Status(ctx, base, admin.StatusOptions{})
	if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Message == admin.WrongPassword {
		return Login{}, rpctypes.ErrAuthFailed
	}
	if err != nil {
		return Login{}, err
	}

	if status.Membership != nil {
		for _, m := range status.Membership.Members {
			login.ClientURLs = append(login.ClientURLs, m.ClientURLs...)
		}
	}
	return login, nil
}

// loginTransport adds a login to each request.
type loginTransport struct {
	next  http.RoundTripper
	login Login
}

func (t loginTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", t.login.Token)
	return t.next.RoundTrip(r)
}
