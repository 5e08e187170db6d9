package adminport

import (
	"net/http"

	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
)

// maxAnonymousBytes bounds the body of a request without a certificate. A list in JSON can take a hundred times its
// size once it is decoded. Package listen admits only a few such requests at a time.
const maxAnonymousBytes = 64 << 10

// anonymousLimits bound the memory and the audit lines of callers without a certificate.
type anonymousLimits struct {
	// Failed calls have a limit of their own, so that a web page cannot hide a change.
	failed    *logging.Limit
	succeeded *logging.Limit
}

func newAnonymousLimits() anonymousLimits {
	return anonymousLimits{failed: logging.NewLimit(), succeeded: logging.NewLimit()}
}

func isAnonymous(r *http.Request) bool { return r.TLS == nil || len(r.TLS.PeerCertificates) == 0 }

// limitBodies returns a handler that cannot read more than maxAnonymousBytes from an anonymous caller.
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

// logFor returns the logger for the audit line of one call.
func (l anonymousLimits) logFor(log logr.Logger, r *http.Request, response *auditedResponse) logr.Logger {
	switch {
	case !isAnonymous(r):
		return log
	case response.failure != 0:
		return l.failed.Next(log)
	}
	return l.succeeded.Next(log)
}
