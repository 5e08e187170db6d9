package gateway

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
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

// newMarshaler returns a marshaler for etcd's JSON format. Fields have their protobuf names, empty fields are omitted,
// and unknown fields are ignored.
func newMarshaler() runtime.Marshaler {
	return &runtime.HTTPBodyMarshaler{
		Marshaler: &runtime.JSONPb{
			MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
			UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
		},
	}
}

// lineMarshaler includes the trailing newline in each stream response. If the newline were written separately, it would
// become a separate HTTP chunk after responses of more than 2 KiB, and the etcd3gw 2.0 client would fail to parse that
// chunk.
type lineMarshaler struct{ runtime.Marshaler }

// Marshal implements runtime.Marshaler.
func (m lineMarshaler) Marshal(v any) ([]byte, error) {
	text, err := m.Marshaler.Marshal(v)
	if _, isUnary := v.(proto.Message); isUnary || err != nil { // stream responses are wrapped in maps
		return text, err
	}
	return append(text, '\n'), nil
}

// Delimiter implements runtime.Delimited.
func (lineMarshaler) Delimiter() []byte { return nil }

// newJSONHandler returns a handler that translates JSON requests to gRPC calls on c.
func newJSONHandler(c inProcessConn) (http.Handler, error) {
	mux := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, lineMarshaler{newMarshaler()}),
		runtime.WithErrorHandler(writeError),
		// As in etcd, Grpc-Metadata-* headers become metadata. Clients use them to require a leader or send a token.
		runtime.WithLegacyHeaderMatching(),
	)

	ctx := context.Background() // unused, because the connection already exists
	err := errors.Join(
		gw.RegisterKVHandlerClient(ctx, mux, pb.NewKVClient(c)),
		gw.RegisterWatchHandlerClient(ctx, mux, pb.NewWatchClient(c)),
		gw.RegisterLeaseHandlerClient(ctx, mux, pb.NewLeaseClient(c)),
		gw.RegisterClusterHandlerClient(ctx, mux, pb.NewClusterClient(c)),
		gw.RegisterMaintenanceHandlerClient(ctx, mux, pb.NewMaintenanceClient(c)),
		gw.RegisterAuthHandlerClient(ctx, mux, pb.NewAuthClient(c)),
		v3lockpb.RegisterLockHandlerClient(ctx, mux, v3lockpb.NewLockClient(c)),
		v3electionpb.RegisterElectionHandlerClient(ctx, mux, v3electionpb.NewElectionClient(c)),
	)
	if err != nil {
		return nil, err
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mux.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, r)))
	}), nil
}

// writeError is a runtime.ErrorHandlerFunc. The generated handlers report every unreadable body as an invalid request,
// and writeError corrects two cases. A body for which the member had no memory gets "too many requests", so that the
// client retries. An oversized body gets the same code as an oversized gRPC message, as in etcd.
func writeError(
	ctx context.Context,
	mux *runtime.ServeMux,
	m runtime.Marshaler,
	w http.ResponseWriter,
	r *http.Request,
	err error,
) {
	if status.Convert(err).Message() == new(http.MaxBytesError).Error() { // the handlers preserve only the text
		err = status.Error(codes.ResourceExhausted, "raftsman: the request exceeds --max-request-bytes: "+
			"send a smaller request")
	}
	if admission.HTTPCallOf(ctx).Rejected() {
		err = rpctypes.ErrGRPCRequestTooManyRequests
	}
	runtime.DefaultHTTPErrorHandler(ctx, mux, m, w, r, err)
}

const watchPath = "/v3/watch"

// streamingPaths lists the paths whose request bodies may continue while the response is being sent.
var streamingPaths = []string{watchPath, "/v3/lease/keepalive"}

// withLimits wraps h with limits on the request size, the time to send the request, and the time for which the client
// may leave the response unread.
func withLimits(o Options, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.Contains(streamingPaths, r.URL.Path) {
			body := &streamBody{ReadCloser: r.Body, limit: o.MaxRequestBytes}
			r.Body = body
			if r.ProtoMajor == 1 {
				w = newDuplexWriter(w, body)
			}
		} else {
			controller := http.NewResponseController(w)
			if err := controller.SetReadDeadline(time.Now().Add(o.ReadTimeout)); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			r.Body = http.MaxBytesReader(w, &deadlineBody{r.Body, controller}, o.MaxRequestBytes)
		}

		h.ServeHTTP(newDeadlineWriter(w, r, o.WriteTimeout), r)
	})
}

// deadlineBody is a request body with a read deadline. It clears the deadline at the end of the body, because the
// server keeps reading from the connection to detect a disconnect.
type deadlineBody struct {
	io.ReadCloser
	control *http.ResponseController
}

func (b *deadlineBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		err = cmp.Or(b.control.SetReadDeadline(time.Time{}), err)
	}
	return n, err
}

// deadlineWriter is a response writer that fails if the client takes longer than timeout to read progressBytes. It also
// releases what admission control holds for a response: the processor slot before the response is written, and the
// memory afterwards.
type deadlineWriter struct {
	http.ResponseWriter
	timeout  time.Duration
	httpCall *admission.HTTPCall
	isHTTP2  bool
	written  bool // whether anything was written since the last Flush, which ends a stream message
}

func newDeadlineWriter(w http.ResponseWriter, r *http.Request, timeout time.Duration) *deadlineWriter {
	return &deadlineWriter{
		ResponseWriter: w,
		timeout:        timeout,
		httpCall:       admission.HTTPCallOf(r.Context()),
		isHTTP2:        r.ProtoMajor == 2,
	}
}

func (w *deadlineWriter) Write(b []byte) (written int, err error) {
	// The response is now fully encoded. Give back the processor slot that call.RecvMsg took for the conversion to
	// JSON, because the write below may block on a slow client.
	w.httpCall.EndEncoding()
	w.written = true

	// In HTTP/1.1 each write becomes a chunk, and clients such as etcd3gw parse each chunk as a message. The message
	// must therefore be written in one piece, and progressConn renews the deadline. HTTP/2 has no chunks but has a
	// deadline per stream, so there the write is split and the deadline is renewed here.
	partBytes := math.MaxInt
	if w.isHTTP2 {
		partBytes = progressBytes
	}

	for part := range slices.Chunk(b, partBytes) {
		if err := http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(w.timeout)); err != nil {
			return written, err
		}

		n, err := w.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// Flush implements http.Flusher. It clears the write deadline afterwards, because in HTTP/2 an expired deadline would
// end even an idle stream.
func (w *deadlineWriter) Flush() {
	// These calls fail only if the client has gone, which the next write reports.
	controller := http.NewResponseController(w.ResponseWriter)
	_ = controller.Flush()
	_ = controller.SetWriteDeadline(time.Time{})

	if w.written {
		w.httpCall.NoteWritten()
	}
	w.written = false
}

// Unwrap lets http.ResponseController reach the connection.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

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
