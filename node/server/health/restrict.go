package health

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
)

// Restrict serves pages only to the clients for which allowed returns true. Other clients, such as the kubelet, get
// only the overall result of /livez and /readyz. They do not get the reasons, which reveal member names and file paths.
func Restrict(pages http.Handler, m Member, allowed func(*tls.ConnectionState) bool) http.Handler {
	probes := map[string][]Check{"/livez": m.Live, "/readyz": m.Ready}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		checks, isProbe := probes[r.URL.Path]
		switch {
		case allowed(r.TLS):
			pages.ServeHTTP(w, r)
		case !isProbe || r.Method != http.MethodGet:
			http.Error(w, "this page requires a client certificate", http.StatusForbidden)
		case slices.ContainsFunc(checks, func(c Check) bool { return c.Run(r.Context()) != nil }):
			http.Error(w, "failed", http.StatusServiceUnavailable)
		default:
			_, _ = fmt.Fprintln(w, "ok") // an error means that the client has disconnected
		}
	})
}
