package gateway

import (
	"net/http"
	"strings"
	"time"

	"raftsman.dev/node/server/admission"
)

// Options configures the HTTP side of the client port.
type Options struct {
	// GRPC is the gRPC server. It serves the JSON gateway's calls, and any gRPC requests that arrive at the HTTP
	// server.
	GRPC http.Handler
	// HTTPHandler serves all paths outside /v3/.
	HTTPHandler http.Handler
	// MaxRequestBytes limits the size of a request to the JSON gateway. A stream's body may contain any number of
	// requests.
	MaxRequestBytes int64
	// WriteTimeout is how long a client may leave a response unread before it is disconnected.
	WriteTimeout time.Duration
	// ReadTimeout is how long a client may take to send the body of a request to the JSON gateway. It does not apply to
	// client streams, such as watches.
	ReadTimeout time.Duration
	// AdvertisedURLs are the client URLs that this member advertises.
	AdvertisedURLs []string
	// DisableJSON turns the JSON gateway off.
	DisableJSON bool
	// APINeedsTLS rejects plain-text requests to the etcd API. It does not affect HTTPHandler.
	APINeedsTLS bool
}

// Handler returns the client port's HTTP handler. It fails only if it cannot register etcd's services.
func Handler(o Options) (http.Handler, error) {
	// Build the JSON gateway from the inside out: the gRPC server, the translation from JSON, limits and WebSocket.
	server := admission.ChargeMessages(o.GRPC) // not needed for a WebSocket, which sends one message at a time
	jsonHandler, err := newJSONHandler(inProcessConn{server})
	if err != nil {
		return nil, err
	}
	jsonHandler = withWebSocket(o, withLimits(o, jsonHandler))
	if o.DisableJSON {
		jsonHandler = withLimits(o, http.NotFoundHandler()) // as in etcd
	}
	if o.APINeedsTLS {
		server = requireTLS(o, server)
		jsonHandler = requireTLS(o, jsonHandler)
	}

	mux := http.NewServeMux()
	mux.Handle("/", withLimits(o, o.HTTPHandler))
	mux.Handle("/v3/", jsonHandler)
	mux.HandleFunc("/v3beta/", func(w http.ResponseWriter, r *http.Request) { // the prefix before etcd 3.4
		renamed := r.Clone(r.Context())
		renamed.URL.Path = "/v3/" + strings.TrimPrefix(r.URL.Path, "/v3beta/")
		jsonHandler.ServeHTTP(w, renamed)
	})

	route := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			server.ServeHTTP(newDeadlineWriter(w, r, o.WriteTimeout), r)
			return
		}
		mux.ServeHTTP(w, r)
	})
	return http.NewCrossOriginProtection().Handler(rejectDNSRebinding(trustedHosts(o.AdvertisedURLs), route)), nil
}

// requireTLS wraps next so that plain-text requests are rejected.
func requireTLS(o Options, next http.Handler) http.Handler {
	reject := withLimits(o, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "this member requires client certificates: use one of its https URLs", http.StatusForbidden)
	}))

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil {
			reject.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}
