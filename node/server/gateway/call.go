package gateway

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
)

// callerKey is the context key for the HTTP request on whose behalf a call is made.
type callerKey struct{}

// inProcessConn is a gRPC client connection to a server in the same process, for use by the JSON gateway. Each call
// becomes one request to the server's ServeHTTP method, in gRPC's HTTP/2 format, with pipes as the bodies. Unlike a
// network connection, this preserves the address and TLS state of the original HTTP caller.
type inProcessConn struct{ server http.Handler }

// Invoke implements grpc.ClientConnInterface. It supports only the option grpc.Header.
func (c inProcessConn) Invoke(
	ctx context.Context,
	method string,
	request, response any,
	options ...grpc.CallOption,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	call := c.start(ctx, method)
	if err := call.SendMsg(request); err != nil {
		return err
	}
	_ = call.CloseSend() // never fails

	err := call.RecvMsg(response)
	for _, o := range options {
		if h, ok := o.(grpc.HeaderCallOption); ok {
			*h.HeaderAddr, _ = call.Header()
		}
	}

	return err
}

// NewStream implements grpc.ClientConnInterface. The stream ends at the latest when ctx does.
func (c inProcessConn) NewStream(
	ctx context.Context,
	stream *grpc.StreamDesc,
	method string,
	_ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	call := c.start(ctx, method)
	call.manyRequests = stream.ClientStreams
	call.cancel = cancel
	return call, nil
}

// start begins a call, and serves it on a new goroutine until the server's handler returns or ctx ends.
func (c inProcessConn) start(ctx context.Context, method string) *call {
	requestReader, requestWriter := io.Pipe()
	responseReader, response := io.Pipe()

	s := &call{
		ctx:       ctx,
		requests:  requestWriter,
		responses: responseReader,
		writer:    &responseWriter{header: http.Header{}, body: response, headersSent: make(chan struct{})},
	}

	request := &http.Request{
		Method:     http.MethodPost,
		URL:        &url.URL{Path: method},
		Proto:      "HTTP/2.0",
		ProtoMajor: 2,
		Header:     header(ctx),
		Body:       requestReader,
	}
	// Clear the outgoing metadata, so that the service's own calls to other members do not carry the caller's metadata.
	request = request.WithContext(metadata.NewOutgoingContext(ctx, nil))

	if caller, ok := ctx.Value(callerKey{}).(*http.Request); ok {
		request.Host = caller.Host
		request.RemoteAddr = caller.RemoteAddr
		request.TLS = caller.TLS
		s.body, _ = caller.Body.(*streamBody)
	}

	release := context.AfterFunc(ctx, func() { _ = response.CloseWithError(status.FromContextError(ctx.Err()).Err()) })
	go func() {
		defer release()
		c.server.ServeHTTP(s.writer, request)
		_ = requestReader.Close() // discard anything that the client still sends
		s.writer.finish(ctx)
	}()

	return s
}

// header converts the call's metadata to HTTP headers. It drops gRPC's reserved headers, so that callers cannot set
// them.
func header(ctx context.Context) http.Header {
	h := http.Header{}
	md, _ := metadata.FromOutgoingContext(ctx)
	for key, values := range md {
		if strings.HasPrefix(key, "grpc-") {
			continue
		}
		for _, v := range values {
			if strings.HasSuffix(key, "-bin") {
				v = base64.RawStdEncoding.EncodeToString([]byte(v))
			}
			h.Add(key, v)
		}
	}

	h.Set("Content-Type", "application/grpc")
	return h
}

// call is the client side of one in-process call. It implements grpc.ClientStream.
type call struct {
	ctx       context.Context
	requests  *io.PipeWriter
	responses *io.PipeReader
	writer    *responseWriter

	// manyRequests is true for a client stream, such as a watch.
	manyRequests bool
	body         *streamBody             // the HTTP body that the requests come from, for a streaming request
	cancel       context.CancelCauseFunc // always set if body is set
}

// prefixBytes is the size of a gRPC message's prefix: a compression flag, which is always 0 here, and the message
// length.
const prefixBytes = 5

// SendMsg implements grpc.ClientStream. It returns io.EOF if the call has ended, and RecvMsg then returns the call's
// status. As in gRPC, a call with a single request never gets io.EOF here, because the generated clients would return
// that as the call's status.
func (c *call) SendMsg(m any) error {
	message := m.(proto.Message)
	prefix := make([]byte, prefixBytes, prefixBytes+proto.Size(message))
	frame, err := proto.MarshalOptions{}.MarshalAppend(prefix, message)
	if err != nil {
		return status.Errorf(codes.Internal, "encode the request: %v", err)
	}

	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-prefixBytes))
	if _, err := c.requests.Write(frame); err != nil && c.manyRequests {
		return io.EOF
	}
	// For a streaming HTTP request, wait until the service has received this message before the gateway reads the next.
	if c.body != nil && c.body.endRequest(c.ctx) != nil {
		return io.EOF
	}
	return nil
}

// RecvMsg implements grpc.ClientStream. After the last message, it returns io.EOF if the call succeeded, and otherwise
// the call's status.
func (c *call) RecvMsg(m any) error {
	var prefix [prefixBytes]byte
	if _, err := io.ReadFull(c.responses, prefix[:]); err != nil {
		return err
	}

	data := make([]byte, binary.BigEndian.Uint32(prefix[1:]))
	if _, err := io.ReadFull(c.responses, data); err != nil {
		return err
	}

	// Converting a large response to JSON needs a processor slot. The code that writes the JSON releases it.
	admission.HTTPCallOf(c.ctx).BeginEncoding(len(data))
	if err := proto.Unmarshal(data, m.(proto.Message)); err != nil {
		return status.Errorf(codes.Internal, "decode the answer: %v", err)
	}

	return nil
}

// Header implements grpc.ClientStream. It waits until the server has sent its headers.
func (c *call) Header() (metadata.MD, error) {
	select {
	case <-c.writer.headersSent:
		return c.writer.sentHeader, nil
	case <-c.ctx.Done():
		if cause, ok := status.FromError(context.Cause(c.ctx)); ok {
			return nil, cause.Err()
		}
		return nil, status.FromContextError(c.ctx.Err()).Err()
	}
}

// CloseSend implements grpc.ClientStream.
//
// The generated gateway also calls it after an invalid request, and then stops reading the body. As in etcd, a watch
// continues in that case. However, net/http notices that an HTTP/1.1 client has disconnected only while the body is
// being read, or after the body has ended. CloseSend therefore discards the rest of the body. It ends the call if that
// fails, for example because the rest exceeds the request size limit.
func (c *call) CloseSend() error {
	if err := c.requests.Close(); err != nil || c.body == nil || c.body.ended.Load() {
		return err
	}

	if _, err := io.Copy(io.Discard, c.body); err != nil {
		cause := status.Error(codes.InvalidArgument, err.Error())
		_ = c.writer.body.CloseWithError(cause) // before cancel, or the client could get "canceled" instead
		c.cancel(cause)
	}
	return nil
}

// Context implements grpc.ClientStream.
func (c *call) Context() context.Context { return c.ctx }

// Trailer implements grpc.ClientStream. It returns nil, because the etcd services send no trailers.
func (c *call) Trailer() metadata.MD { return nil }

// responseWriter is the http.ResponseWriter to which the gRPC server writes a call's response. Only the goroutine that
// serves the call uses it.
type responseWriter struct {
	header      http.Header
	code        int // 0 until the headers are sent
	body        *io.PipeWriter
	headersSent chan struct{} // closed once sentHeader is set
	sentHeader  metadata.MD
}

func (r *responseWriter) Header() http.Header { return r.header }

func (r *responseWriter) WriteHeader(code int) {
	if r.code != 0 {
		return
	}

	r.code = code
	r.sentHeader = metadata.MD{}
	for key, values := range r.header {
		if key != "Trailer" && key != "Date" {
			r.sentHeader.Append(key, values...)
		}
	}
	close(r.headersSent)
}

func (r *responseWriter) Write(b []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	if r.code != http.StatusOK {
		return len(b), nil // discard the server's explanation of why this is not a gRPC request
	}
	if len(b) == 0 {
		return 0, nil // an empty write to the pipe would still block until a read
	}
	return r.body.Write(b)
}

// Flush implements http.Flusher.
func (r *responseWriter) Flush() { r.WriteHeader(http.StatusOK) }

// finish passes the call's final status to the client side.
func (r *responseWriter) finish(ctx context.Context) {
	r.WriteHeader(http.StatusOK)
	_ = r.body.CloseWithError(r.status(ctx)) // never fails
}

func (r *responseWriter) status(ctx context.Context) error {
	if r.code != http.StatusOK {
		return status.Error(codes.InvalidArgument, fmt.Sprintf("not a gRPC request: HTTP %d", r.code))
	}

	code, err := strconv.ParseUint(r.header.Get("Grpc-Status"), 10, 32)
	if err != nil {
		if ctx.Err() != nil {
			return status.FromContextError(ctx.Err()).Err()
		}
		return rpctypes.ErrGRPCStopped // a stopping server ends calls without a status
	}
	if codes.Code(code) == codes.OK {
		return io.EOF
	}

	text, _ := url.PathUnescape(r.header.Get("Grpc-Message")) // gRPC percent-encodes the message
	return status.Error(codes.Code(code), text)
}
