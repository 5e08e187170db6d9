package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// gatewayConn sends the calls of a generated gRPC client to a member's JSON gateway. TestMildFaults uses it to cover
// HTTP with the same client code and the same checks as gRPC.
type gatewayConn struct {
	client  *http.Client
	address string
}

func (x *trial) dialGateway(member string) grpc.ClientConnInterface {
	client := x.cluster.HTTPClient(nil)
	client.Timeout = 0
	x.t.Cleanup(client.CloseIdleConnections)
	return gatewayConn{client, x.cluster.Member(member).ClientAddress()}
}

// post sends a call of the gRPC method, and returns a decoder for the response. The body stays open until ctx ends.
func (c gatewayConn) post(ctx context.Context, method string, body io.Reader) (*json.Decoder, error) {
	paths := map[string]string{
		pb.Watch_Watch_FullMethodName:                 "/v3/watch",
		pb.Lease_LeaseKeepAlive_FullMethodName:        "/v3/lease/keepalive",
		v3lockpb.Lock_Lock_FullMethodName:             "/v3/lock/lock",
		v3electionpb.Election_Campaign_FullMethodName: "/v3/election/campaign",
		v3electionpb.Election_Observe_FullMethodName:  "/v3/election/observe",
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.address+paths[method], body)
	if err != nil {
		return nil, err
	}

	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { response.Body.Close() })

	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(text))
	}
	return json.NewDecoder(response.Body), nil
}

// Invoke implements grpc.ClientConnInterface. It reports only whether the call has succeeded.
func (c gatewayConn) Invoke(ctx context.Context, method string, request, _ any, _ ...grpc.CallOption) error {
	body, err := protojson.Marshal(request.(proto.Message))
	if err == nil {
		_, err = c.post(ctx, method, bytes.NewReader(body))
	}
	return err
}

// NewStream implements grpc.ClientConnInterface.
func (c gatewayConn) NewStream(
	ctx context.Context,
	_ *grpc.StreamDesc,
	method string,
	_ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	body, requests := io.Pipe()
	context.AfterFunc(ctx, func() { requests.Close() })

	s := &gatewayStream{requests: requests}
	s.opening.Go(func() { s.responses, s.err = c.post(ctx, method, body) })
	return s, nil
}

// gatewayStream implements the methods of grpc.ClientStream that generated clients call.
type gatewayStream struct {
	grpc.ClientStream
	requests *io.PipeWriter

	opening   sync.WaitGroup // sets the following fields when the response begins
	responses *json.Decoder
	err       error
}

func (s *gatewayStream) SendMsg(request any) error {
	body, err := protojson.Marshal(request.(proto.Message))
	if err == nil {
		_, err = s.requests.Write(body)
	}
	return err
}

func (s *gatewayStream) CloseSend() error { return s.requests.Close() }

func (s *gatewayStream) RecvMsg(response any) error {
	s.opening.Wait()
	if s.err != nil {
		return s.err
	}

	var line map[string]json.RawMessage
	if err := s.responses.Decode(&line); err != nil {
		return err
	}
	if line["result"] == nil {
		return fmt.Errorf("%s", line["error"])
	}
	return protojson.Unmarshal(line["result"], response.(proto.Message))
}
