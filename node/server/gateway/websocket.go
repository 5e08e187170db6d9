package gateway

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/gorilla/websocket"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/etcderr"
)

const (
	// Browsers cannot set the Authorization header for a WebSocket. As in etcd, they may instead offer two
	// subprotocols, bearerProtocol and the token, or send the token in the cookie tokenCookie.
	bearerProtocol = "Bearer"
	tokenCookie    = "token"
	// closeTimeout limits the time for sending the WebSocket close frame.
	closeTimeout = time.Second
)

// withWebSocket serves a watch over WebSocket if the request asks for an upgrade, and passes all other requests to h.
func withWebSocket(o Options, h http.Handler) http.Handler {
	// By default, the upgrader rejects cross-origin requests and does not compress.
	upgrader := &websocket.Upgrader{Subprotocols: []string{bearerProtocol}}
	headers := runtime.NewServeMux() // used only for its rules that convert headers to metadata

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != watchPath || !websocket.IsWebSocketUpgrade(r) {
			h.ServeHTTP(w, r)
			return
		}

		ctx, err := runtime.AnnotateContext(r.Context(), headers, withToken(r), pb.Watch_Watch_FullMethodName)
		if err != nil {
			http.Error(w, status.Convert(err).Message(), http.StatusBadRequest)
			return
		}

		conn, err := upgrader.Upgrade(w, r, nil)
		if err != nil {
			return // the upgrader has already responded
		}
		conn.SetReadLimit(o.MaxRequestBytes)

		s := &socket{Options: o, conn: conn, json: newMarshaler(), httpCall: admission.HTTPCallOf(ctx)}
		s.serve(context.WithValue(ctx, callerKey{}, r))
	})
}

// withToken returns a copy of r in which a token from the subprotocols or the cookie is set as the Authorization
// header.
func withToken(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	if offered := websocket.Subprotocols(r); len(offered) == 2 && offered[0] == bearerProtocol {
		r.Header.Set("Authorization", offered[1])
	} else if cookie, err := r.Cookie(tokenCookie); err == nil && r.Header.Get("Authorization") == "" {
		r.Header.Set("Authorization", cookie.Value)
	}
	return r
}

// socket is a watch stream over WebSocket. Each message is one request or response, in the gateway's JSON format.
type socket struct {
	Options
	conn     *websocket.Conn
	json     runtime.Marshaler
	httpCall *admission.HTTPCall
}

// serve runs the stream until either side ends it. The last message to the client contains the reason.
func (s *socket) serve(ctx context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer s.conn.Close() // this also ends forwardRequests

	stream := inProcessConn{s.GRPC}.start(ctx, pb.Watch_Watch_FullMethodName)
	go func() {
		if err := s.forwardRequests(ctx, stream); err != nil {
			cancel(err)
		}
	}()

	err := s.forwardResponses(stream)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if errors.Is(err, admission.ErrFull) || errors.As(err, new(*admission.TooLargeError)) {
		err = etcderr.ToStatus(err)
	}

	// Both writes fail if the client has gone.
	_ = s.write("error", status.Convert(err).Proto())
	closing := websocket.FormatCloseMessage(websocket.CloseGoingAway, "")
	_ = s.conn.WriteControl(websocket.CloseMessage, closing, time.Now().Add(closeTimeout))
}

// forwardRequests forwards the client's messages to the gRPC stream. It returns nil if that stream has ended, so that
// the stream's own status reaches the client.
func (s *socket) forwardRequests(ctx context.Context, stream *call) error {
	ended := false
	send := func(text []byte) error {
		var request pb.WatchRequest
		if err := s.json.Unmarshal(text, &request); err != nil {
			return status.Errorf(codes.InvalidArgument, "raftsman: invalid watch request: %.200v", err)
		}

		err := stream.SendMsg(&request)
		ended = errors.Is(err, io.EOF)
		return err
	}

	for {
		err := s.forwardRequest(ctx, send)
		if ended {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// forwardRequest forwards one message. It waits indefinitely for the message to begin, and up to ReadTimeout for it to
// end.
func (s *socket) forwardRequest(ctx context.Context, send func([]byte) error) error {
	if err := s.conn.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	_, message, err := s.conn.NextReader()
	if err != nil {
		return err
	}

	if err := s.conn.SetReadDeadline(time.Now().Add(s.ReadTimeout)); err != nil {
		return err
	}
	return s.httpCall.ForwardMessage(ctx, message, send)
}

func (s *socket) forwardResponses(stream *call) error {
	for {
		var response pb.WatchResponse
		if err := stream.RecvMsg(&response); err != nil {
			return err
		}
		if err := s.write("result", &response); err != nil {
			return err
		}
		s.httpCall.NoteWritten()
	}
}

// write sends a JSON object with a single field. As in etcd, the object is one WebSocket frame. progressConn renews the
// deadline during a large write.
func (s *socket) write(field string, value any) error {
	text, err := s.json.Marshal(map[string]any{field: value})
	// Give back the processor slot that call.RecvMsg took for the conversion, because the write may block.
	s.httpCall.EndEncoding()
	if err != nil {
		return err
	}

	if err := s.conn.SetWriteDeadline(time.Now().Add(s.WriteTimeout)); err != nil {
		return err
	}
	return s.conn.WriteMessage(websocket.TextMessage, text)
}
