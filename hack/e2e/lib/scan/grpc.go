package scan

import (
	"context"
	"crypto/tls"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// Key is the key that a scan tries to read, write, delete and watch.
const Key = "scanned"

// fields has the fields that make requests valid, so that they reach the check of permissions. Each request takes those
// that it knows. The key is Key in base64.
const fields = `{"key": "c2Nhbm5lZA==", "name": "scan", "user": "scan", "role": "scan", "password": "scan", "TTL": 5,
	"perm": {"key": "c2Nhbm5lZA=="}, "create_request": {"key": "c2Nhbm5lZA=="},
	"success": [{"request_put": {"key": "c2Nhbm5lZA=="}}]}`

// methods returns all methods of etcd's API, of gRPC's health checks and of its reflection.
func methods() (all []protoreflect.MethodDescriptor) {
	for _, m := range []proto.Message{
		&pb.RangeRequest{}, &healthpb.HealthCheckRequest{}, &reflectionpb.ServerReflectionRequest{},
	} {
		services := m.ProtoReflect().Descriptor().ParentFile().Services()
		for s := range services.Len() {
			for i := range services.Get(s).Methods().Len() {
				all = append(all, services.Get(s).Methods().Get(i))
			}
		}
	}
	return all
}

// requestOf returns the request that a scan sends to a method.
func requestOf(m protoreflect.MethodDescriptor) proto.Message {
	request := dynamicpb.NewMessage(m.Input())
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal([]byte(fields), request); err != nil {
		panic(fmt.Sprintf("the constant fields does not fit %s: %v", m.Input().FullName(), err))
	}
	return request
}

func dialGRPC(address string, config *tls.Config) (*grpc.ClientConn, error) {
	security := insecure.NewCredentials()
	if config != nil {
		security = credentials.NewTLS(config)
	}
	return grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(security))
}

func grpcProbes(channel *grpc.ClientConn) (all []probe) {
	for _, m := range methods() {
		path := fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
		all = append(all, probe{"gRPC " + path, func(ctx context.Context) (Outcome, string) {
			response := dynamicpb.NewMessage(m.Output())
			stream, err := channel.NewStream(ctx, &grpc.StreamDesc{
				ClientStreams: m.IsStreamingClient(),
				ServerStreams: m.IsStreamingServer(),
			}, path)
			if err == nil {
				_ = stream.SendMsg(requestOf(m)) // RecvMsg returns the reason of a failure
				err = stream.RecvMsg(response)
			}

			text := response.String()
			if err != nil {
				text = err.Error()
			}
			return grpcOutcome(status.Code(err), text), text
		}})
	}
	return all
}

func grpcOutcome(code codes.Code, text string) Outcome {
	switch {
	case code == codes.PermissionDenied, code == codes.Unauthenticated, denies(text):
		return Denied
	case code == codes.Unimplemented:
		return Absent
	case code == codes.Unavailable && !strings.Contains(text, "etcdserver: "):
		return Refused
	}
	return Served
}
