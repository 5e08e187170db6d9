package metrics

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestLongAcceptHeaderIsNotParsed checks that an oversized Accept header is ignored, so that the response uses the text
// format.
func TestLongAcceptHeaderIsNotParsed(t *testing.T) {
	const protobuf = "application/vnd.google.protobuf"
	const preferred = protobuf + ";proto=io.prometheus.client.MetricFamily;encoding=delimited"

	// The header prefers protobuf. With 10 more entries it stays below maxAcceptBytes, and with 1000 it does not.
	for others, want := range map[int]string{10: protobuf, 1000: "text/plain"} {
		request := httptest.NewRequest(http.MethodGet, "/metrics", nil)
		request.Header.Set("Accept", preferred+strings.Repeat(",a/b;c=d", others))
		response := httptest.NewRecorder()
		NewRegistry().Handler().ServeHTTP(response, request)

		if got := response.Header().Get("Content-Type"); !strings.HasPrefix(got, want) {
			t.Errorf("with %d other formats: Content-Type = %s, want %s", others, got, want)
		}
	}
}
