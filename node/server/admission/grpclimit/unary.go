package grpclimit

import (
	"context"
	"runtime"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// Since version 1.84, grpc-go starts a unary handler only after the client has half-closed its stream. etcd has an
// earlier version, and responds as soon as the request has arrived. A client that never half-closes would therefore
// work with etcd, and hang here. gRPC does not wait for the end of a client stream, so this file registers each unary
// method as a client stream, which looks the same on the wire, and serves its first message.

// RegisterService implements grpc.ServiceRegistrar.
func (s *Server) RegisterService(service *grpc.ServiceDesc, implementation any) {
	streams := *service
	streams.Methods = nil
	streams.Streams = slices.Clone(service.Streams)
	for _, m := range service.Methods {
		s.unary["/"+service.ServiceName+"/"+m.MethodName] = m.Handler
		// The stream needs no handler, because serveStream does not call it.
		streams.Streams = append(streams.Streams, grpc.StreamDesc{StreamName: m.MethodName, ClientStreams: true})
	}
	s.Server.RegisterService(&streams, implementation)
}

// GetServiceInfo describes the services as they were passed to RegisterService.
func (s *Server) GetServiceInfo() map[string]grpc.ServiceInfo {
	services := s.Server.GetServiceInfo()
	for name, service := range services {
		for i, m := range service.Methods {
			if s.unary["/"+name+"/"+m.Name] != nil {
				service.Methods[i].IsClientStream = false
			}
		}
	}
	return services
}

// serveUnary runs a generated unary handler, and sends its response.
func (s *Server) serveUnary(server any, in grpc.ServerStream, handle grpc.MethodHandler) error {
	out, err := s.handleUnary(server, in, handle)
	if err != nil {
		return err
	}
	return in.SendMsg(out)
}

// handleUnary runs a generated unary handler, and charges its request and response. An interceptor cannot do this,
// because it runs only after the request has been decoded.
func (s *Server) handleUnary(server any, in grpc.ServerStream, handle grpc.MethodHandler) (*outgoing, error) {
	c := s.newCall(in.Context())
	c.unary = true
	defer c.end()
	defer c.response.Release()

	if err := c.stream.awaitRequest(); err != nil {
		return nil, s.cfg.Status(err)
	}

	read := func(request any) error {
		defer c.stream.noteComplete()
		return in.RecvMsg(request)
	}
	receive := func(request any) error { return s.cfg.Status(c.receive(read, request.(proto.Message))) }

	// Receiving and decoding already outgrow a new stack. The charge for the call covers the larger stack.
	growStack(false)
	response, err := handle(server, c, receive, s.intercept)
	if err != nil {
		return nil, err
	}

	out, err := c.respond(response.(proto.Message))
	return out, s.cfg.Status(err)
}

// growStack grows the goroutine's stack to 16 KiB, which the handlers of puts and gets need.
//
// A goroutine starts with a small stack, and the runtime doubles the stack by copying it whenever it is full. Each copy
// walks all frames, so growing deep inside a handler takes a fifth of the CPU time of a get. Here there are still few
// frames. gRPC's stream workers keep their stacks between calls, but long-lived streams can occupy all of the workers.
//
// use is always false. The runtime makes room for the frame anyway, but the frame does not have to be cleared.
//
//go:noinline
func growStack(use bool) {
	if use {
		var frame [8 << 10]byte
		runtime.KeepAlive(&frame)
	}
}

// chain combines interceptors into one, with the first as the outermost. It returns nil if there are none.
func chain(interceptors []grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	if len(interceptors) == 0 {
		return nil
	}
	outer, inner := interceptors[0], chain(interceptors[1:])
	if inner == nil {
		return outer
	}

	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		return outer(ctx, request, info, func(ctx context.Context, request any) (any, error) {
			return inner(ctx, request, info, handle)
		})
	}
}
