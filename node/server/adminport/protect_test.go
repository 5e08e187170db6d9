package adminport

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"fmt"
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
// requests, and rejects changes with 409.
func TestProtect(t *testing.T) {
	member := UnusableMember{Identity: Identity{TLS: func() *admin.TLS { return nil }}, Problem: "damaged"}
	operator := pki.Identity{Cluster: "demo", Role: pki.RoleOperator}
	for _, c := range []struct {
		method, url, origin string
		code                int
		// audit is a substring of the expected audit line.
		audit string
	}{
		// A successful status request is logged at debug level.
		{
			"GET",
			"http://10.0.0.1:2382/v1/status",
			"",
			200,
			`"level"=1 "msg"="audit" "caller"="anonymous" "remote"="192.0.2.1:1234" "call"="GET /v1/status" ` +
				`"result"="ok"`,
		},
		// Without TLS, only IP addresses and known host names are accepted, which prevents DNS rebinding. A rejection
		// is logged at info level. With TLS, any name is accepted.
		{"GET", "http://[::1]:2382/v1/status", "", 200, `"ok"`},
		{"GET", "http://Member.example/v1/status", "", 200, `"ok"`},
		{"GET", "http://rebound.example/v1/status", "", 403, `"level"=0`},
		{"GET", "https://any.example/v1/status", "", 200, `"caller"="` + operator.String()},
		// Cross-origin requests are rejected, with or without TLS.
		{"POST", "http://10.0.0.1/v1/change", "http://page.example", 403, "web pages"},
		{"POST", "https://10.0.0.1/v1/change", "http://page.example", 403, "web pages"},
		// A change is logged with the start of its body. Long bodies and long paths are truncated.
		{"POST", "https://10.0.0.1/v1/change", "", 409, `"result"="NotJoined: damaged" "request"="{\"index\":7}`},
		{"GET", "http://10.0.0.1/" + strings.Repeat("x", 9000), "", 404, `"result"="Not Found"`},
	} {
		var lines []string
		log := funcr.New(func(_, line string) { lines = append(lines, line) }, funcr.Options{Verbosity: 1})
		r := httptest.NewRequest(c.method, c.url, strings.NewReader(`{"index":7}`+strings.Repeat(" ", 9000)))
		w := httptest.NewRecorder()
		r.Header.Set("Origin", c.origin)
		if r.TLS != nil {
			r.TLS.PeerCertificates = []*x509.Certificate{{URIs: []*url.URL{operator.URI()}}}
		}

		Protect(admin.NewHandler(member), []string{"member.example"}, log).ServeHTTP(w, r)
		call := fmt.Sprintf("%s %.40s", c.method, c.url)
		if w.Code != c.code {
			t.Errorf("%s: status = %d, want %d", call, w.Code, c.code)
		}
		if len(lines) != 1 {
			t.Errorf("%s: log = %q, want one line", call, lines)
			continue
		}
		if !strings.Contains(lines[0], c.audit) {
			t.Errorf("%s: audit line = %s, want it to contain %s", call, lines[0], c.audit)
		}
		if len(lines[0]) > 2*maxAuditBytes {
			t.Errorf("%s: the audit line has %d bytes, want at most %d", call, len(lines[0]), 2*maxAuditBytes)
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
