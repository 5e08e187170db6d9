package signer

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
)

// Unavailable must return a reason, which makes the operator fall back to Secrets, only for a definite answer from the
// API server. Any other failure must be an error.
func TestUnavailable(t *testing.T) {
	for code, want := range map[int]string{
		http.StatusNotFound:            "1.37",
		http.StatusForbidden:           "ClusterRole",
		http.StatusInternalServerError: "",
	} {
		server := httptest.NewServer(
			http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }))
		why, err := Unavailable(&rest.Config{Host: server.URL})
		server.Close()
		if !strings.Contains(why, want) {
			t.Errorf("status %d: reason = %q, want it to contain %q", code, why, want)
		}
		if wantErr := want == ""; (err != nil) != wantErr {
			t.Errorf("status %d: error = %v, want an error: %t", code, err, wantErr)
		}
	}
}
