package main

import (
	"slices"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/genproto/googleapis/api/annotations"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/times"
	"raftsman.dev/api/usage"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// method is a method of the client port.
type method struct {
	path    string   // in gRPC
	routes  []string // paths in the JSON gateway
	input   protoreflect.MessageDescriptor
	streams bool // the client may send several messages
}

// methods returns the methods of etcd's API, of gRPC's health checks, and Raftsman's own.
var methods = sync.OnceValue(func() []method {
	all := []method{
		{path: usage.FullMethod, input: (&wrapperspb.BytesValue{}).ProtoReflect().Descriptor()},
		{path: times.FullMethod, input: (&wrapperspb.BytesValue{}).ProtoReflect().Descriptor()},
		{path: admin.FinalizeFullMethod, input: (&emptypb.Empty{}).ProtoReflect().Descriptor()},
		{path: admin.ConnectionsFullMethod, input: (&emptypb.Empty{}).ProtoReflect().Descriptor()},
	}

	for _, file := range []protoreflect.FileDescriptor{
		pb.File_rpc_proto,
		healthpb.File_grpc_health_v1_health_proto,
		(&v3lockpb.LockRequest{}).ProtoReflect().Descriptor().ParentFile(),
		(&v3electionpb.LeaderKey{}).ProtoReflect().Descriptor().ParentFile(),
	} {
		for s := range file.Services().Len() {
			service := file.Services().Get(s)
			for i := range service.Methods().Len() {
				all = append(all, describe(service.Methods().Get(i)))
			}
		}
	}
	return all
})

func describe(d protoreflect.MethodDescriptor) method {
	m := method{
		path:    "/" + string(d.Parent().FullName()) + "/" + string(d.Name()),
		input:   d.Input(),
		streams: d.IsStreamingClient(),
	}

	rule := proto.GetExtension(d.Options(), annotations.E_Http).(*annotations.HttpRule)
	for _, r := range append([]*annotations.HttpRule{rule}, rule.GetAdditionalBindings()...) {
		if r.GetPost() != "" {
			m.routes = append(m.routes, r.GetPost())
		}
	}
	return m
}

// methodAt returns the method with a path, which must exist.
func methodAt(path string) method {
	all := methods()
	return all[slices.IndexFunc(all, func(m method) bool { return m.path == path })]
}

// name returns the path without its package, as in KV/Put.
func (m method) name() string { return m.path[strings.LastIndex(m.path, ".")+1:] }
