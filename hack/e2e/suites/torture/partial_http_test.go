//go:build linux

package torture

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// httpClient calls the JSON gateway with HTTP/1.1, behind the Service. It reuses its connections, and does not retry.
type httpClient struct {
	address   string
	transport *http.Transport
	events    *journal
}

// newHTTPClient returns a client whose first connection goes to member i.
func (x *trial) newHTTPClient(config *tls.Config, i int) *httpClient {
	dial := x.service.dialer()
	return &httpClient{
		address: x.group.Members[i].Client,
		events:  &x.events,
		transport: &http.Transport{
			DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, requestTimeout)
				defer cancel()

				conn, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return tls.Client(conn, config), nil
			},
		},
	}
}

func (c *httpClient) newRequest(ctx context.Context, method string, message proto.Message) (*http.Request, error) {
	paths := map[string]string{
		pb.KV_Put_FullMethodName:               "kv/put",
		pb.KV_Range_FullMethodName:             "kv/range",
		pb.KV_Txn_FullMethodName:               "kv/txn",
		pb.KV_DeleteRange_FullMethodName:       "kv/deleterange",
		pb.Auth_RoleAdd_FullMethodName:         "auth/role/add",
		pb.Lease_LeaseGrant_FullMethodName:     "lease/grant",
		pb.Lease_LeaseKeepAlive_FullMethodName: "lease/keepalive",
		pb.Watch_Watch_FullMethodName:          "watch",
		v3lockpb.Lock_Lock_FullMethodName:      "lock/lock",
	}

	body, err := protojson.Marshal(message)
	if err != nil {
		return nil, err
	}
	return http.NewRequestWithContext(ctx, http.MethodPost, "https://"+c.address+"/v3/"+paths[method],
		bytes.NewReader(body))
}

// post returns the body of the response. Any status but 200 is an error.
func (c *httpClient) post(ctx context.Context, method string, message proto.Message) ([]byte, error) {
	request, err := c.newRequest(ctx, method, message)
	if err != nil {
		return nil, err
	}

	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(body))
	}
	return body, err
}

// Invoke implements grpc.ClientConnInterface, so that all kinds of clients make the same calls.
func (c *httpClient) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	body, err := c.post(ctx, method, request.(proto.Message))
	if err != nil {
		return err
	}
	return protojson.Unmarshal(body, response.(proto.Message))
}

// NewStream always fails: HTTP/1.1 clients do not stream their requests. See renew and watch.
func (*httpClient) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

func (c *httpClient) renew(ctx context.Context, id int64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	body, err := c.post(ctx, pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: id})
	if err != nil {
		return err
	}
	return decodeResult(body, &pb.LeaseKeepAliveResponse{})
}

// decodeResult decodes one message of a stream. A message without a result is an error.
func decodeResult(text []byte, result proto.Message) error {
	var message struct{ Result json.RawMessage }
	if json.Unmarshal(text, &message) != nil || message.Result == nil {
		return fmt.Errorf("no result in %q", text)
	}
	return protojson.Unmarshal(message.Result, result)
}

// watch is a watchFunc. It uses the connection directly, because net/http hides the boundaries of chunks.
func (c *httpClient) watch(ctx context.Context, s *stream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	request, err := c.newRequest(ctx, pb.Watch_Watch_FullMethodName, watchRequest(s))
	if err != nil {
		return err
	}

	conn, err := c.transport.DialTLSContext(ctx, "tcp", c.address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err := request.Write(conn); err != nil {
		return err
	}

	reader := bufio.NewReader(conn)
	response, err := http.ReadResponse(reader, request)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return c.readEvents(ctx, reader, s)
}

// readEvents takes each chunk that is not blank for one message, as Python's etcd3gw does. Part of a message ends the
// reading thread of that library, and the application waits for ever.
func (c *httpClient) readEvents(ctx context.Context, reader *bufio.Reader, s *stream) error {
	for {
		chunk, err := readChunk(reader)
		if err != nil {
			return err
		}
		if len(chunk) == 0 {
			continue
		}
		if !json.Valid(chunk) {
			c.events.add("%s: a chunk of %d bytes is not one message: the watch stays silent", s.kind, len(chunk))
			<-ctx.Done()
			return ctx.Err()
		}

		var response pb.WatchResponse
		if err := decodeResult(chunk, &response); err != nil {
			return err
		}
		s.recordEvents(response.Events)
	}
}

// readChunk returns the next chunk of a body without surrounding white space, or io.EOF after the last chunk.
func readChunk(reader *bufio.Reader) ([]byte, error) {
	line, err := reader.ReadString('\n')
	if err != nil {
		return nil, err
	}

	var length uint32
	if _, err := fmt.Sscanf(line, "%x", &length); err != nil {
		return nil, fmt.Errorf("read the length of a chunk: %w", err)
	}
	if length == 0 {
		return nil, io.EOF
	}

	chunk := make([]byte, int(length)+len("\r\n"))
	_, err = io.ReadFull(reader, chunk)
	return bytes.TrimSpace(chunk), err
}
