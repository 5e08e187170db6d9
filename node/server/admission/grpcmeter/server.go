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

// Options returns the options of a server that has the given credentials and charges its streams to q. The server must
// use Codec, and add its other interceptors as chains, which run after those of this package.
func Options(q *admission.Quota, creds credentials.TransportCredentials) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(meteredCredentials{creds, q}), grpc.ReadBufferSize(0), // conn has the buffer
		grpc.InTapHandle(openStream), grpc.UnaryInterceptor(interceptUnary), grpc.StreamInterceptor(interceptStream),
	}
}

// meteredCredentials put a conn between gRPC and the decrypted connection.
type meteredCredentials struct {
	credentials.TransportCredentials
	quota *admission.Quota
}

// ServerHandshake implements credentials.TransportCredentials.
func (m meteredCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	inner, info, err := m.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	return newConn(inner, m.quota.Open(nil)), info, nil
}

// openStream runs on the goroutine that reads the connection, right after it has read the headers of a new stream.
func openStream(ctx context.Context, info *tap.Info) (context.Context, error) {
	cost := streamOverhead + len(info.FullMethodName)
	for key, values := range info.Header {
		for _, value := range values {
			cost += len(key) + len(value) + itemOverhead
		}
	}
	p, _ := peer.FromContext(ctx)
	return p.LocalAddr.(localAddr).conn.open(ctx, int64(cost))
}

// streamOf returns the stream of a request; nil if the request came through the server's ServeHTTP, or to another
// server.
func streamOf(ctx context.Context) *stream {
	s, _ := ctx.Value(streamKey{}).(*stream)
	return s
}

// ReleaseRequest ends the charge for the message of a unary request. The caller charges it from then on.
func ReleaseRequest(ctx context.Context) {
	if s := streamOf(ctx); s != nil {
		s.release(allBytes)
	}
}

func interceptUnary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if s := streamOf(ctx); s != nil {
		s.exempt.Store(true)
		defer s.exempt.Store(false)
	}
	return handle(ctx, request)
}

func interceptStream(server any, inner grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	s := streamOf(inner.Context())
	if s == nil {
		return handle(server, inner)
	}
	s.exempt.Store(true)
	return handle(server, meteredStream{inner, s})
}

// meteredStream ends the charge for each message that the handler reads.
type meteredStream struct {
	grpc.ServerStream
	stream *stream
}

// RecvMsg implements grpc.ServerStream.
func (m meteredStream) RecvMsg(message any) error {
	return m.ServerStream.RecvMsg(incomingMessage{message, m.stream})
}

type incomingMessage struct {
	message any
	stream  *stream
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
