package adminport

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/go-logr/logr"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
)

// maxAuditBytes bounds each value of an audit line that the caller controls.
const maxAuditBytes = 1024

// Protect writes an audit line for every call of the admin port, and rejects calls that a web page may have caused.
// hosts are the names, besides IP addresses, under which the port accepts plain-text requests. The handshake has
// checked the caller's certificate. Callers without one have anonymousLimits.
func Protect(h http.Handler, hosts []string, log logr.Logger) http.Handler {
	limits := newAnonymousLimits()
	h = limits.limitBodies(h)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request excerpt
		response := &auditedResponse{ResponseWriter: w}
		if err := checkBrowser(r, hosts); err != nil {
			refuse(response, http.StatusForbidden, err.Error())
		} else {
			recorded := *r
			recorded.Body = io.NopCloser(io.TeeReader(r.Body, &request))
			h.ServeHTTP(response, &recorded)
		}

		audit := log.V(1) // the operator polls the status
		if r.Method != http.MethodGet || response.failure != 0 {
			audit = limits.logFor(log, r, response)
		}
		if strings.Contains(r.URL.Path, "migrate") {
			request = excerpt("(omitted: it contains credentials)")
		}

		call := fmt.Sprintf("%.*s", maxAuditBytes, r.Method+" "+r.URL.Path)
		audit.Info("audit", "caller", callerOf(r), "remote", r.RemoteAddr, "call", call, "result", response.result(),
			"request", admin.RedactHashes(string(request)))
	})
}

// ProtectLoopback rejects the requests for the status or a profile that a web page may have sent to loopback. There a
// browser reaches what the page's own server cannot. At other addresses, programs use names that the member does not
// know, such as the name of a Service.
func ProtectLoopback(h http.Handler, hosts []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
		isLoopback := !ok || local.IP.IsLoopback()

		if err := checkBrowser(r, hosts); err != nil && isLoopback {
			refuse(w, http.StatusForbidden, err.Error())
			return
		}
		h.ServeHTTP(w, r)
	})
}

// RequireCertificate rejects callers without a client's certificate while isRequired returns true. otherwise
// names the setting that serves them.
func RequireCertificate(h http.Handler, isRequired func() bool, otherwise string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isAnonymous(r) && isRequired() {
			refuse(w, http.StatusForbidden, "this page requires a client certificate, or a member with "+otherwise)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// refuse answers with an admin.Error.
func refuse(w http.ResponseWriter, status int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	// Fails if the client has disconnected.
	_ = json.NewEncoder(w).Encode(admin.Error{Reason: admin.ReasonInvalid, Message: message})
}

// checkBrowser rejects cross-origin requests. In plain text it also rejects unknown host names: a page can make its own
// name resolve to this member (DNS rebinding), and its GET requests then look like any other client's.
func checkBrowser(r *http.Request, hosts []string) error {
	if err := new(http.CrossOriginProtection).Check(r); err != nil {
		return fmt.Errorf("web pages must not call this port: %w", err)
	}

	host := (&url.URL{Host: r.Host}).Hostname()
	_, err := netip.ParseAddr(host)
	isKnown := err == nil || slices.ContainsFunc(hosts, func(h string) bool { return strings.EqualFold(h, host) })
	if r.TLS == nil && !isKnown {
		return fmt.Errorf(
			"the host %q is unknown: without TLS use this member's IP address, "+
				"or the host of --initial-advertise-peer-urls", host)
	}
	return nil
}

func callerOf(r *http.Request) string {
	if isAnonymous(r) {
		return "anonymous"
	}

	leaf := r.TLS.PeerCertificates[0]
	if id, ok := pki.IdentityOf(leaf); ok {
		return id.String()
	}
	return leaf.Subject.String()
}

// excerpt keeps the first maxAuditBytes that are written to it.
type excerpt []byte

func (e *excerpt) Write(b []byte) (int, error) {
	*e = append(*e, b[:min(len(b), maxAuditBytes-len(*e))]...)
	return len(b), nil
}

// auditedResponse records the result of a call.
type auditedResponse struct {
	http.ResponseWriter
	failure int // the status, unless it is 2xx
	body    excerpt
}

func (w *auditedResponse) WriteHeader(status int) {
	if status/100 != 2 {
		w.failure = status
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *auditedResponse) Write(b []byte) (int, error) {
	return io.MultiWriter(&w.body, w.ResponseWriter).Write(b)
}

func (w *auditedResponse) result() string {
	var refusal admin.Error
	switch {
	case w.failure == 0:
		return "ok"
	case json.Unmarshal(w.body, &refusal) == nil:
		return refusal.Error()
	}
	return http.StatusText(w.failure)
}
