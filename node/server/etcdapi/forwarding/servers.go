package forwarding

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/api/admin"
)

// forwardedMethods lists the methods that followers forward to the leader with ServeOrForward, and the method with
// which a member collects the connections of the others.
var forwardedMethods = []string{
	admin.ConnectionsFullMethod,
	pb.Lease_LeaseKeepAlive_FullMethodName,
	pb.Lease_LeaseTimeToLive_FullMethodName, // for followers that run 0.3
	pb.Cluster_MemberAdd_FullMethodName,
	pb.Cluster_MemberPromote_FullMethodName,
	pb.Cluster_MemberUpdate_FullMethodName,
	pb.Cluster_MemberRemove_FullMethodName,
}

// Servers registers services with both of a member's gRPC servers: one for clients, and one for requests that other
// members forward.
type Servers struct {
	// All methods are registered with Clients, but only forwardedMethods with Members.
	Clients, Members grpc.ServiceRegistrar
}

// RegisterService implements grpc.ServiceRegistrar.
func (s Servers) RegisterService(service *grpc.ServiceDesc, implementation any) {
	s.Clients.RegisterService(service, implementation)

	forwarded := func(method string) bool {
		return slices.Contains(forwardedMethods, "/"+service.ServiceName+"/"+method)
	}
	part := *service
	part.Methods = slices.DeleteFunc(slices.Clone(part.Methods),
		func(m grpc.MethodDesc) bool { return !forwarded(m.MethodName) })
	part.Streams = slices.DeleteFunc(slices.Clone(part.Streams),
		func(m grpc.StreamDesc) bool { return !forwarded(m.StreamName) })
	s.Members.RegisterService(&part, implementation)
}
