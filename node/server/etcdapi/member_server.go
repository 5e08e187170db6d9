package etcdapi

import (
	"context"
	"net"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
)

// forwardedMethods are the methods that call serveOrForward.
var forwardedMethods = []string{
	pb.Lease_LeaseKeepAlive_FullMethodName,
	pb.Lease_LeaseTimeToLive_FullMethodName,
	pb.Cluster_MemberAdd_FullMethodName,
	pb.Cluster_MemberPromote_FullMethodName,
	pb.Cluster_MemberUpdate_FullMethodName,
	pb.Cluster_MemberRemove_FullMethodName,
}

// MemberCredentials returns the credentials of the server for requests that other members forward. It must serve only
// connections of members: FromMember is true for all its requests.
func MemberCredentials() credentials.TransportCredentials {
	return memberCredentials{insecure.NewCredentials()}
}

// FromMember reports whether another member has forwarded the request over the peer port. This follows from the
// connection; nothing that a client sends can change it.
func FromMember(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && p.AuthInfo == memberInfo{}
}

// memberCredentials mark connections as those of members. The peer port has authenticated them already.
type memberCredentials struct {
	credentials.TransportCredentials
}

// ServerHandshake implements credentials.TransportCredentials.
func (memberCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c, memberInfo{}, nil
}

type memberInfo struct{}

// AuthType implements credentials.AuthInfo.
func (memberInfo) AuthType() string { return "member" }

// Servers registers services with a member's two gRPC servers.
type Servers struct {
	// Clients gets all methods, Members only those that followers forward.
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
