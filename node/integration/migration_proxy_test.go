//go:build integration

package integration

import (
	"context"
	"errors"
	"io"
	"net"
	"path"
	"strings"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
)

// sourceProxy is a gRPC proxy in front of the etcd that a test migrates. It can fail requests and fake the etcd
// version.
type sourceProxy struct {
	source *migrationSource
	// before, if not nil, is called with the method name of each request. If it returns an error, the request fails.
	before func(method string) error
	// If version holds a string, version and storageVersion replace the versions in Status responses.
	version        atomic.Value
	storageVersion string

	conn     *grpc.ClientConn
	endpoint string
}

// startSourceProxy serves until the test ends, and returns its argument.
func startSourceProxy(p *sourceProxy) *sourceProxy {
	t := p.source.t
	address := strings.TrimPrefix(p.source.endpoint(), "http://")
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	nodetest.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	nodetest.NoError(t, err)

	p.conn = conn
	p.endpoint = "http://" + listener.Addr().String()
	server := grpc.NewServer(grpc.UnknownServiceHandler(p.forward))
	go func() { _ = server.Serve(listener) }() // ends with Stop
	t.Cleanup(server.Stop)
	return p
}

// config returns client settings for the proxy, with root's credentials. etcd's client ignores them while
// authentication is disabled.
func (p *sourceProxy) config() etcdclient.Config {
	return etcdclient.Config{Endpoints: []string{p.endpoint}, User: "root", Password: nodetest.Password}
}

// forward forwards a call of any method. It decodes messages as emptypb.Empty, which preserves unknown fields.
func (p *sourceProxy) forward(_ any, in grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(in)
	if p.before != nil {
		if err := p.before(path.Base(method)); err != nil {
			return err
		}
	}

	headers, _ := metadata.FromIncomingContext(in.Context())
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(in.Context(), headers))
	defer cancel()
	out, err := p.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}

	go func() {
		for request := new(emptypb.Empty); in.RecvMsg(request) == nil; {
			_ = out.SendMsg(request) // RecvMsg reports the error
		}
		_ = out.CloseSend() // never fails
	}()
	return p.forwardResponses(method, out, in)
}

func (p *sourceProxy) forwardResponses(method string, from grpc.ClientStream, to grpc.ServerStream) error {
	for {
		var response proto.Message = new(emptypb.Empty)
		if method == pb.Maintenance_Status_FullMethodName {
			response = new(pb.StatusResponse)
		}
		err := from.RecvMsg(response)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		status, isStatus := response.(*pb.StatusResponse)
		if version, isDisguised := p.version.Load().(string); isStatus && isDisguised {
			status.Version = version
			status.StorageVersion = p.storageVersion
		}
		if err := to.SendMsg(response); err != nil {
			return err
		}
	}
}
