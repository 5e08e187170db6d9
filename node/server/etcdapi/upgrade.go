package etcdapi

import (
	"encoding/json"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/admin"
)

// registerUpgrade registers admin.FinalizeFullMethod. On the wire, a unary call is a stream of one message each way.
func registerUpgrade(registrar grpc.ServiceRegistrar, services Services) {
	method := grpc.StreamDesc{
		StreamName:    admin.FinalizeMethod,
		ServerStreams: true,
		Handler:       func(_ any, stream grpc.ServerStream) error { return finalize(services, stream) },
	}
	service := &grpc.ServiceDesc{
		ServiceName: admin.UpgradeService,
		HandlerType: (*any)(nil),
		Streams:     []grpc.StreamDesc{method},
	}
	registrar.RegisterService(service, services)
}

func finalize(services Services, stream grpc.ServerStream) error {
	if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
		return err
	}
	if err := services.Serving(); err != nil {
		return err
	}

	from, to, err := services.Cluster.FinalizeUpgrade(stream.Context())
	if err != nil {
		return err
	}

	response, err := json.Marshal(admin.Finalized{From: from.String(), To: to.String()})
	if err != nil {
		return err
	}
	return stream.SendMsg(wrapperspb.Bytes(response))
}
