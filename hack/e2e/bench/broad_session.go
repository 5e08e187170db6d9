package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// session is one client of a row in `bench broad`. It sends the same requests either through gRPC or through the JSON
// gateway, and to the three members in turn.
type session struct {
	*worker
	cluster *broadCluster
	client  *clientv3.Client
	urls    []string // of the members' gateways; nil for gRPC
	posts   int      // number of HTTP requests so far
	token   string

	data corpus
	keys []string // of data
	name string   // a key, prefix or other name that no other session uses

	// The steps of a row keep their state here.
	leases   []int64 // revoked at the end of the row
	revision int64
	page     int
	prepared operation
	watches  []*watchProgress
}

// route is where a request is sent: a gRPC method, and the path of the JSON gateway.
type route struct{ method, path string }

// routeKey identifies an RPC. The type of the request is not enough, because Range and RangeStream share theirs.
type routeKey struct {
	request protoreflect.FullName
	stream  bool
}

// routes has every RPC of etcd's API.
var routes = findRoutes(
	pb.File_rpc_proto,
	v3lockpb.File_node_server_etcdapi_v3lockpb_v3lock_proto,
	v3electionpb.File_node_server_etcdapi_v3electionpb_v3election_proto,
)

func findRoutes(files ...protoreflect.FileDescriptor) map[routeKey]route {
	found := map[routeKey]route{}
	for _, file := range files {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				rule := proto.GetExtension(m.Options(), annotations.E_Http).(*annotations.HttpRule)
				key := routeKey{m.Input().FullName(), m.IsStreamingServer()}
				found[key] = route{fmt.Sprintf("/%s/%s", service.FullName(), m.Name()), rule.GetPost()}
			}
		}
	}
	return found
}

func routeOf(request proto.Message, stream bool) route {
	return routes[routeKey{proto.MessageName(request), stream}]
}

func withToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
}

// callOptions lift the limit on the size of a response, and skip its values if it is a skimmer.
func callOptions(response any) []grpc.CallOption {
	options := []grpc.CallOption{grpc.MaxCallRecvMsgSize(math.MaxInt32)}
	if _, skims := response.(skimmer); skims {
		options = append(options, grpc.ForceCodecV2(newSkimCodec()))
	}
	return options
}

// call sends a request to its unary RPC. response is a message, a *page, or nil if it need not be decoded.
func (s *session) call(ctx context.Context, request proto.Message, response any) error {
	to := routeOf(request, false)
	if s.urls == nil {
		if response == nil {
			response = &emptypb.Empty{}
		}
		conn := s.client.ActiveConnection()
		return conn.Invoke(withToken(ctx, s.token), to.method, request, response, callOptions(response)...)
	}

	body, err := s.post(ctx, to.path, request)
	if err != nil {
		return err
	}
	defer body.Close()

	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return decodeJSON(text, response)
}

// callAll sends the requests one after another.
func (s *session) callAll(ctx context.Context, requests ...proto.Message) error {
	for _, request := range requests {
		if err := s.call(ctx, request, nil); err != nil {
			return fmt.Errorf("%s: %w", proto.MessageName(request).Name(), err)
		}
	}
	return nil
}

// stream sends a request to its streaming RPC, and decodes each response into the same value. It calls more after each
// response, and returns when more returns false or the stream ends. The stream stays open until ctx ends.
func (s *session) stream(ctx context.Context, request proto.Message, response any, more func() bool) error {
	receive, err := s.open(ctx, request, response)
	for err == nil {
		if err = receive(); err == nil && !more() {
			return nil
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// open sends a request to its streaming RPC. receive decodes the next response, and returns io.EOF after the last.
func (s *session) open(ctx context.Context, request proto.Message, response any) (receive func() error, err error) {
	to := routeOf(request, true)
	if s.urls == nil {
		both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
		conn := s.client.ActiveConnection()
		stream, err := conn.NewStream(withToken(ctx, s.token), both, to.method, callOptions(response)...)
		if err != nil {
			return nil, err
		}
		receive = func() error { return stream.RecvMsg(response) }
		return receive, errors.Join(stream.SendMsg(request), stream.CloseSend())
	}

	body, err := s.post(ctx, to.path, request)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = body.Close() })

	decoder := json.NewDecoder(body)
	return func() error {
		var chunk struct{ Result, Error json.RawMessage }
		if err := decoder.Decode(&chunk); err != nil {
			return err
		}
		if chunk.Error != nil {
			return fmt.Errorf("POST %s: %s", to.path, chunk.Error)
		}
		return decodeJSON(chunk.Result, response)
	}, nil
}

// post sends a request to the gateway of the next member. The caller must close the result.
func (s *session) post(ctx context.Context, path string, request proto.Message) (io.ReadCloser, error) {
	text, err := protojson.Marshal(request)
	if err != nil {
		return nil, err
	}

	s.posts++
	url := s.urls[(s.i+s.posts)%len(s.urls)] + path
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	return s.fetch(r)
}

// fetch sends an HTTP request, and returns the body of a successful response. The caller must close it.
func (s *session) fetch(r *http.Request) (io.ReadCloser, error) {
	if s.token != "" {
		r.Header.Set("Authorization", s.token)
	}

	response, err := s.cluster.web.Do(r)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(response.Body) // the status suffices if the body is lost
		return nil, errors.Join(fmt.Errorf("%s: %s: %s", r.URL, response.Status, reason), response.Body.Close())
	}
	return response.Body, nil
}

// decodeJSON decodes a response of the gateway. For a *page it only counts the keys, for the same reason as skimCodec.
func decodeJSON(text []byte, response any) error {
	switch r := response.(type) {
	case *page:
		r.keys = bytes.Count(text, []byte(`"key":`))
	case proto.Message:
		return protojson.Unmarshal(text, r)
	}
	return nil
}
