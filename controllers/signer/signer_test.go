package signer

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
)

// Unavailable checks whether the operator can sign Pod certificates. If it returns a reason, the operator falls back to
// Secrets, so only a definite answer from the API server may produce a reason. Any other failure must be an error.
func TestUnavailable(t *testing.T) {
	for _, c := range []struct {
		name       string
		code       int    // the API server's response to every request
		wantReason string // a part of the reason
		wantErr    bool
	}{
		{name: "Kubernetes is too old to have the API", code: http.StatusNotFound, wantReason: "1.37"},
		{name: "the operator lacks the permission", code: http.StatusForbidden, wantReason: "ClusterRole"},
		{name: "the API server fails", code: http.StatusInternalServerError, wantErr: true},
	} {
		server := httptest.NewServer(
			http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(c.code) }))
		why, err := Unavailable(&rest.Config{Host: server.URL})
		server.Close()
		if !strings.Contains(why, c.wantReason) {
			t.Errorf("%s: reason = %q, want it to contain %q", c.name, why, c.wantReason)
		}
		if (err != nil) != c.wantErr {
			t.Errorf("%s: error = %v, want an error = %t", c.name, err, c.wantErr)
		}
	}
}
