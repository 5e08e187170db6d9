package gateway

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// rejectDNSRebinding rejects plain-text requests from browsers whose host is not trusted, because a web page may have
// made that name resolve to this address. It recognizes browsers by the Origin header. They send it with every
// WebSocket request, and with all other requests except GET and HEAD, which cannot read keys here.
func rejectDNSRebinding(hosts []string, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil && r.Header.Get("Origin") != "" && !isTrustedHost(hosts, r.Host) {
			const hint = "requests from web pages must use this member's IP address " +
				"or a host of --advertise-client-urls"
			http.Error(w, hint+", not "+r.Host, http.StatusMisdirectedRequest)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// isTrustedHost reports whether a request's host, which may include a port, is an IP address or is in hosts.
func isTrustedHost(hosts []string, hostPort string) bool {
	host, _, err := net.SplitHostPort(hostPort)
	if err != nil {
		host = strings.Trim(hostPort, "[]")
	}
	_, err = netip.ParseAddr(host)
	return err == nil || slices.Contains(hosts, strings.ToLower(host))
}

// trustedHosts returns the host names to which web pages may send requests without TLS.
func trustedHosts(advertisedURLs []string) []string {
	hosts := []string{"localhost"}
	for _, raw := range advertisedURLs {
		if u, err := url.Parse(raw); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}
