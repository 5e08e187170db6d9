package adminport

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/go-logr/logr/funcr"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
)

// TestProtect checks that calls from web pages are rejected, and that every call logs exactly one audit line of bounded
// length. Requests with an https URL have the operator's certificate. The member behind the port answers status
// requests, and rejects changes with 409 Conflict.
func TestProtect(t *testing.T) {
	member := UnusableMember{Identity: Identity{TLS: func() *admin.TLS { return nil }}, Problem: "damaged"}
	operator := pki.Identity{Cluster: "demo", Role: pki.RoleOperator}
	knownHosts := []string{"member.example"}
	overlongBody := `{"index":7}` + strings.Repeat(" ", 9000)

	for name, c := range map[string]struct {
		method     string
		url        string
		origin     string
		wantStatus int
		wantAudit  string // a substring of the audit line
	}{
		"a successful status request is logged at debug level": {
			method:     "GET",
			url:        "http://10.0.0.1:2382/v1/status",
			wantStatus: http.StatusOK,
			wantAudit: `"level"=1 "msg"="audit" "caller"="anonymous" "remote"="192.0.2.1:1234" ` +
				`"call"="GET /v1/status" "result"="ok"`,
		},
		// Without TLS, only IP addresses and known host names are accepted, which prevents DNS rebinding.
		"an IPv6 address is accepted without TLS": {
			method:     "GET",
			url:        "http://[::1]:2382/v1/status",
			wantStatus: http.StatusOK,
			wantAudit:  `"ok"`,
		},
		"a known host name is accepted without TLS, ignoring case": {
			method:     "GET",
			url:        "http://Member.example/v1/status",
			wantStatus: http.StatusOK,
			wantAudit:  `"ok"`,
		},
		"an unknown host name is rejected without TLS, and logged at info level": {
			method:     "GET",
			url:        "http://rebound.example/v1/status",
			wantStatus: http.StatusForbidden,
			wantAudit:  `"level"=0`,
		},
		"any host name is accepted with TLS": {
			method:     "GET",
			url:        "https://any.example/v1/status",
			wantStatus: http.StatusOK,
			wantAudit:  `"caller"="` + operator.String(),
		},
		"a cross-origin request is rejected without TLS": {
			method:     "POST",
			url:        "http://10.0.0.1/v1/change",
			origin:     "http://page.example",
			wantStatus: http.StatusForbidden,
			wantAudit:  "web pages",
		},
		"a cross-origin request is rejected with TLS": {
			method:     "POST",
			url:        "https://10.0.0.1/v1/change",
			origin:     "http://page.example",
			wantStatus: http.StatusForbidden,
			wantAudit:  "web pages",
		},
		"a change is logged with the start of its body": {
			method:     "POST",
			url:        "https://10.0.0.1/v1/change",
			wantStatus: http.StatusConflict,
			wantAudit:  `"result"="NotJoined: damaged" "request"="{\"index\":7}`,
		},
		"a long path is truncated": {
			method:     "GET",
			url:        "http://10.0.0.1/" + strings.Repeat("x", 9000),
			wantStatus: http.StatusNotFound,
			wantAudit:  `"result"="Not Found"`,
		},
	} {
		var lines []string
		log := funcr.New(func(_, line string) { lines = append(lines, line) }, funcr.Options{Verbosity: 1})
		r := httptest.NewRequest(c.method, c.url, strings.NewReader(overlongBody))
		w := httptest.NewRecorder()
		r.Header.Set("Origin", c.origin)
		if r.TLS != nil {
			r.TLS.PeerCertificates = []*x509.Certificate{{URIs: []*url.URL{operator.URI()}}}
		}

		Protect(admin.NewHandler(member), knownHosts, log).ServeHTTP(w, r)
		if w.Code != c.wantStatus {
			t.Errorf("%s: status = %d, want %d", name, w.Code, c.wantStatus)
		}
		if len(lines) != 1 {
			t.Errorf("%s: log = %q, want one line", name, lines)
			continue
		}
		if !strings.Contains(lines[0], c.wantAudit) {
			t.Errorf("%s: audit line = %s, want it to contain %s", name, lines[0], c.wantAudit)
		}
		if len(lines[0]) > 2*maxAuditBytes {
			t.Errorf("%s: the audit line has %d bytes, want at most %d", name, len(lines[0]), 2*maxAuditBytes)
		}
	}
}

// TestAuditLineHasNoPasswordHash checks that hashes are redacted, even one that is so long that the logged part of the
// request ends in the middle of it.
func TestAuditLineHasNoPasswordHash(t *testing.T) {
	whole := admin.User{Name: "shop", PasswordHash: "secret"}
	cut := admin.User{Name: "bank", PasswordHash: strings.Repeat("secret", maxAuditBytes)}
	body, err := json.Marshal(admin.AccessRequest{Access: admin.Access{Users: []admin.User{whole, cut}}})
	if err != nil {
		t.Fatal(err)
	}

	var logged string
	log := funcr.New(func(_, line string) { logged += line }, funcr.Options{})
	request := httptest.NewRequest("POST", "http://10.0.0.1/v1/access", bytes.NewReader(body))
	Protect(admin.NewHandler(UnusableMember{}), nil, log).ServeHTTP(httptest.NewRecorder(), request)

	if !strings.Contains(logged, "bank") || strings.Contains(logged, "secret") {
		t.Errorf("log = %s, want the user name but no password hash", logged)
	}
}
