package adminport

import (
	"net/http"

	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
)

// maxAnonymousBytes limits the request body of a caller without a certificate. A JSON list can take a hundred times its
// size once it is decoded. Package listen admits only a few such requests at a time.
const maxAnonymousBytes = 64 << 10

// anonymousLimits limits the memory and the audit log lines that callers without a certificate can cause.
type anonymousLimits struct {
	// Failed calls have a separate rate limit, so that a web page cannot hide a successful change behind a flood of
	// rejected calls.
	failed    *logging.Limit
	succeeded *logging.Limit
}

func newAnonymousLimits() anonymousLimits {
	return anonymousLimits{failed: logging.NewLimit(), succeeded: logging.NewLimit()}
}

func isAnonymous(r *http.Request) bool { return r.TLS == nil || len(r.TLS.PeerCertificates) == 0 }

// limitBodies wraps h so that it cannot read more than maxAnonymousBytes from an anonymous caller.
func (anonymousLimits) limitBodies(h http.Handler) http.Handler {
	limited := http.MaxBytesHandler(h, maxAnonymousBytes)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isAnonymous(r) {
			limited.ServeHTTP(w, r)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// logFor returns the logger for one call's audit line. It is rate-limited if the caller is anonymous.
func (l anonymousLimits) logFor(log logr.Logger, r *http.Request, response *auditedResponse) logr.Logger {
	switch {
	case !isAnonymous(r):
		return log
	case response.failure != 0:
		return l.failed.Next(log)
	}
	return l.succeeded.Next(log)
}
