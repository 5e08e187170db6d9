package etcdapi

import (
	"encoding/json"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/times"
	"raftsman.dev/api/usage"
)

// maxJSONRequestBytes limits a request before it is decoded, because decoding takes several times its size.
const maxJSONRequestBytes = 32 << 10

// registerOwnMethods registers the methods that etcd does not have. They have no generated code, and their messages are
// JSON in a google.protobuf.BytesValue.
//
// All of them are registered as streams. A handwritten unary handler would have to call the interceptors itself,
// including the authorization check, whereas gRPC calls them for a stream handler. Clients can still make unary calls,
// because on the wire such a call is a stream with one message in each direction.
func registerOwnMethods(registrar grpc.ServiceRegistrar, services Services) {
	register := func(service, method string, serve func(grpc.ServerStream) error) {
		stream := grpc.StreamDesc{
			StreamName:    method,
			ServerStreams: true,
			Handler:       func(_ any, stream grpc.ServerStream) error { return serve(stream) },
		}
		registrar.RegisterService(&grpc.ServiceDesc{
			ServiceName: service,
			HandlerType: (*any)(nil),
			Streams:     []grpc.StreamDesc{stream},
		}, services)
	}

	register(usage.Service, usage.Method, (&usageServer{services: services}).serve)
	register(times.Service, times.Method, services.convertTimes)
	register(admin.UpgradeService, admin.FinalizeMethod, services.finalize)

	connections := connectionsServer{services: services, collecting: make(chan struct{}, 1)}
	register(admin.ConnectionsService, admin.ConnectionsMethod, connections.serve)
}

// receiveJSON receives and validates a request.
func receiveJSON[R interface{ Validate() error }](stream grpc.ServerStream) (request R, err error) {
	var encoded wrapperspb.BytesValue
	if err := stream.RecvMsg(&encoded); err != nil {
		return request, err
	}

	if len(encoded.GetValue()) > maxJSONRequestBytes {
		err = fmt.Errorf("it is larger than %d bytes", maxJSONRequestBytes)
	}
	if err == nil {
		err = json.Unmarshal(encoded.GetValue(), &request)
	}
	if err == nil {
		err = request.Validate()
	}
	if err != nil {
		return request, status.Errorf(codes.InvalidArgument, "raftsman: invalid request: %.200v", err)
	}
	return request, nil
}

func sendJSON(stream grpc.ServerStream, response any) error {
	encoded, err := json.Marshal(response)
	if err != nil {
		return err
	}
	return stream.SendMsg(wrapperspb.Bytes(encoded))
}
