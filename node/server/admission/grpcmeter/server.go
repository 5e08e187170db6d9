package grpcmeter

import (
	"context"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"raftsman.dev/node/server/admission"
)

// Options returns the options of a server that has the given credentials, and whose connections come from
// admission.Quota.Listener. The server must use Codec, and add its other interceptors as chains, which run after those
// of this package. reject is called with admission.ErrFull for each stream that finds no room, and returns its status.
func Options(creds credentials.TransportCredentials, reject func(error) error) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(meteredCredentials{creds, reject}),
		grpc.ReadBufferSize(0), // conn has the buffer
		grpc.InTapHandle(openStream),
		grpc.UnaryInterceptor(interceptUnary),
		grpc.StreamInterceptor(interceptStream),
	}
}

// meteredCredentials put a conn between gRPC and the decrypted connection.
type meteredCredentials struct {
	credentials.TransportCredentials
	reject func(error) error
}

// ServerHandshake implements credentials.TransportCredentials.
func (m meteredCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	inner, info, err := m.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	return newConn(inner, admission.AccountOf(raw.RemoteAddr()), m.reject), info, nil
}

// openStream runs on the goroutine that reads the connection, right after it has read the headers of a new stream.
func openStream(ctx context.Context, info *tap.Info) (context.Context, error) {
	cost := RequestOverhead + len(info.FullMethodName)
	for key, values := range info.Header {
		for _, value := range values {
			cost += len(key) + len(value) + itemOverhead
		}
	}
	p, _ := peer.FromContext(ctx)
	return p.LocalAddr.(localAddr).conn.open(ctx, int64(cost))
}

// StreamOf returns the stream of a request; nil if the request came through the server's ServeHTTP, or to another
// server.
func StreamOf(ctx context.Context) *Stream {
	s, _ := ctx.Value(streamKey{}).(*Stream)
	return s
}

func interceptUnary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if s := StreamOf(ctx); s != nil {
		s.exempt.Store(true)
		defer s.exempt.Store(false)
	}
	return handle(ctx, request)
}

func interceptStream(server any, inner grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	s := StreamOf(inner.Context())
	if s == nil {
		return handle(server, inner)
	}
	s.exempt.Store(true)
	defer s.exempt.Store(false)
	return handle(server, meteredStream{inner, s})
}

// meteredStream ends the charge for each message that the handler reads.
type meteredStream struct {
	grpc.ServerStream
	stream *Stream
}

// RecvMsg implements grpc.ServerStream.
func (m meteredStream) RecvMsg(message any) error {
	return m.ServerStream.RecvMsg(incomingMessage{message, m.stream})
}

type incomingMessage struct {
	message any
	stream  *Stream
}

// Codec extends a codec for the servers that use Options. Only the codec knows the size in which a message arrived:
// some clients send fields that have their default value, so the decoded message may be smaller.
type Codec struct{ encoding.CodecV2 }

// Unmarshal implements encoding.CodecV2.
func (c Codec) Unmarshal(data mem.BufferSlice, v any) error {
	if in, ok := v.(incomingMessage); ok {
		const prefixBytes = 5 // gRPC's flag for compression, and the length
		in.stream.release(int64(prefixBytes + data.Len()))
		v = in.message
	}
	return c.CodecV2.Unmarshal(data, v)
}
