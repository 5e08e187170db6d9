package adminport

import (
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/funcr"

	"raftsman.dev/node/logging"
)

// postTo sends a POST request to h. If the URL begins with https, the request has a client certificate.
func postTo(h http.Handler, url, body string) {
	r := httptest.NewRequest(http.MethodPost, url, strings.NewReader(body))
	if r.TLS != nil {
		r.TLS.PeerCertificates = []*x509.Certificate{{}}
	}
	h.ServeHTTP(httptest.NewRecorder(), r)
}

// TestAnonymousCallsAreAuditedAtBoundedRate checks that only callers with a certificate can cause unlimited audit
// lines.
func TestAnonymousCallsAreAuditedAtBoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 100
		var lines int
		log := funcr.New(func(_, _ string) { lines++ }, funcr.Options{})
		h := Protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), nil, log)

		for url, want := range map[string]int{
			// Calls to an unknown host name are rejected, and calls to an IP address succeed. The two have separate
			// rate limits, so each gets a full burst.
			"http://rebound.example/": logging.BurstLines,
			"http://10.0.0.1/":        logging.BurstLines,
			"https://10.0.0.1/":       calls,
		} {
			lines = 0
			for range calls {
				postTo(h, url, "")
			}
			if lines != want {
				t.Errorf("%d calls to %s logged %d lines, want %d", calls, url, lines, want)
			}
		}
	})
}

// TestLargeRequestNeedsCertificate checks that a body above maxAnonymousBytes can be read only if the caller has a
// certificate.
func TestLargeRequestNeedsCertificate(t *testing.T) {
	var err error
	read := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, err = io.ReadAll(r.Body) })

	for url, accepted := range map[string]bool{"http://10.0.0.1/": false, "https://10.0.0.1/": true} {
		postTo(Protect(read, nil, logr.Discard()), url, strings.Repeat("{},", 100_000))
		if (err == nil) != accepted {
			t.Errorf("reading a large body at %s: error = %v, want success = %v", url, err, accepted)
		}
	}
}
