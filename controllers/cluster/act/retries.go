package act

import (
	"net/http"
	"strings"
)

// WithoutDelayedDisruptions wraps the transport to the API server, so that an eviction or a deletion is sent only once.
//
// If a response has the header Retry-After, client-go waits and repeats the request, up to ten times. For example, the
// API server asks for 10 s while a PodDisruptionBudget is being updated. The Pod could then be evicted 100 s after the
// planner has found that safe, when it has become the leader or the user has paused the cluster. Without the header,
// the caller gets the rejection, and plans again. controller-runtime's client has no option for this.
func WithoutDelayedDisruptions(next http.RoundTripper) http.RoundTripper {
	return singleAttemptTransport{next}
}

type singleAttemptTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t singleAttemptTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	evicts := r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/eviction")
	if err == nil && (evicts || r.Method == http.MethodDelete) {
		response.Header.Del("Retry-After")
	}
	return response, err
}
