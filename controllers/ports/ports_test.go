package ports

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"

	"raftsman.dev/api/pki"
	"raftsman.dev/hack/textforms"
)

// reviewer is a fake API server that knows two users: "reader", who may get the metrics, and "other", who may not. Each
// user's token is the user name.
type reviewer struct {
	client.Writer
	tokenReviews int
	revoked      bool
	err          error
}

func (r *reviewer) Create(_ context.Context, o client.Object, _ ...client.CreateOption) error {
	switch o := o.(type) {
	case *authenticationv1.TokenReview:
		r.tokenReviews++
		o.Status.Authenticated = o.Spec.Token == "reader" || o.Spec.Token == "other"
		o.Status.User.Username = o.Spec.Token
	case *authorizationv1.SubjectAccessReview:
		o.Status.Allowed = o.Spec.User == "reader" && !r.revoked
	}
	return r.err
}

// The authorizer serves the metrics only if the API server accepts the bearer token and allows its user. It limits the
// rate of token reviews, but a flood of invalid tokens must not lock out a known token, which has passed a review.
func TestAuthorizer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // time is frozen, so the rate limiters allow only their bursts
		apiServer, served := &reviewer{}, false
		a := newAuthorizer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true }), apiServer,
			logr.Discard())

		check := func(header string, want int) {
			t.Helper()
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, metricsPath, nil)
			r.Header.Set("Authorization", header)
			served = false
			a.ServeHTTP(w, r)
			if w.Code != want {
				t.Fatalf("Authorization %q: status = %d, want %d", header, w.Code, want)
			}
			if wantServed := want == http.StatusOK; served != wantServed {
				t.Fatalf("Authorization %q: metrics served = %t, want %t", header, served, wantServed)
			}
		}

		check("", http.StatusUnauthorized)
		check("Basic reader", http.StatusUnauthorized)
		check("Bearer other", http.StatusForbidden)
		check("Bearer reader", http.StatusOK)
		// The tokens "other" and "reader" have taken two reviews from the burst for unknown tokens. Use up the rest.
		// The next unknown token is rejected without a review.
		for i := range reviewBurst - 2 {
			check(fmt.Sprint("Bearer ", i), http.StatusUnauthorized)
		}

		check("Bearer guess", http.StatusTooManyRequests)
		if apiServer.tokenReviews != reviewBurst {
			t.Errorf("%d tokens were reviewed, want %d", apiServer.tokenReviews, reviewBurst)
		}

		// The known token still works, and is reviewed every time, so a revocation takes effect immediately.
		check("Bearer reader", http.StatusOK)
		apiServer.err = errors.New("forbidden")
		check("Bearer reader", http.StatusServiceUnavailable)
		apiServer.err, apiServer.revoked = nil, true
		check("Bearer reader", http.StatusForbidden)
	})
}

// start runs the server until the test ends, and returns its address.
func start(t *testing.T, s *manager.Server, err error) string {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}

	ended := make(chan error)
	go func() { ended <- s.Start(t.Context()) }()

	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})

	return s.Listener.Addr().String()
}

// If idle connections fill the port, probes must still succeed, and the oldest connection must be closed.
func TestProbesOnFullPort(t *testing.T) {
	s, err := Probes("127.0.0.1:0")
	address := start(t, s, err)
	var idle []net.Conn

	for range maxConnections {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		idle = append(idle, c)
	}

	for _, path := range []string{"/healthz", "/readyz"} {
		response, err := http.Get("http://" + address + path)
		if err != nil {
			t.Fatalf("GET %s: error = %v, want nil", path, err)
		}
		if response.StatusCode != http.StatusOK {
			t.Fatalf("GET %s: status = %d, want %d", path, response.StatusCode, http.StatusOK)
		}
		response.Body.Close()
	}

	fmt.Fprint(idle[0], "GET /healthz HTTP/1.0\r\n\r\n")
	if _, err := idle[0].Read(make([]byte, 1)); err == nil {
		t.Error("the oldest connection is still served, want it closed")
	}
}

func TestCertificateDirectoryInEveryForm(t *testing.T) {
	dir := t.TempDir()
	pair, err := pki.NewCA("metrics", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	for form, cert := range textforms.All(pair.Cert) {
		certErr := os.WriteFile(filepath.Join(dir, "tls.crt"), cert, 0o600)
		keyErr := os.WriteFile(filepath.Join(dir, "tls.key"), textforms.All(pair.Key)[form], 0o600)
		_, err := serverTLS(dir)
		if err := errors.Join(certErr, keyErr, err); err != nil {
			t.Errorf("%s: error = %v, want nil", form, err)
		}
	}
}

// The metrics port must serve the certificate that is currently in CertDir, and accept only TLS 1.3.
func TestCertificateDirectory(t *testing.T) {
	dir := t.TempDir()
	open := func() (*manager.Server, error) {
		return Metrics("127.0.0.1:0", MetricsSecurity{CertDir: dir}, http.NotFoundHandler(), nil, logr.Discard())
	}

	write := func(name string) {
		pair, err := pki.NewCA(name, time.Now(), time.Hour)
		if err == nil {
			err = errors.Join(os.WriteFile(filepath.Join(dir, "tls.crt"), pair.Cert, 0o600),
				os.WriteFile(filepath.Join(dir, "tls.key"), pair.Key, 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	if _, err := open(); err == nil {
		t.Error("Metrics with an empty CertDir succeeded, want an error")
	}

	write("first")
	s, err := open()
	address := start(t, s, err)
	write("renewed")
	c, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if name := c.ConnectionState().PeerCertificates[0].Subject.CommonName; name != "renewed" {
		t.Errorf("Common Name of the served certificate = %q, want \"renewed\"", name)
	}

	_, err = tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12})
	if err == nil {
		t.Error("a TLS 1.2 handshake succeeded, want an error")
	}
}
