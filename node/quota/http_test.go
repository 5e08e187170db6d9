package quota

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
)

// TestHTTPRequestsAreCharged checks that requests without a body take room, too, as HTTP/2 carries many on one connection.
func TestHTTPRequestsAreCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, served := New(10*httpOverhead), 0
		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), accountKey{}, q.Open(nil)), http.MethodGet, "/", nil)
		r.Header.Set("Large", strings.Repeat("a", httpOverhead))
		w := httptest.NewRecorder()
		var h http.Handler
		h = Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			if served++; served < 10 {
				h.ServeHTTP(w, r) // while this request still runs
			}
		}))
		h.ServeHTTP(w, r)
		if served != 2 || w.Code != http.StatusTooManyRequests || q.Used() != 0 {
			t.Errorf("%d requests were served, want 2; the next got status %d; %d bytes stay charged", served, w.Code, q.Used())
		}
	})
}
