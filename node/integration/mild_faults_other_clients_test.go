package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// This file contains the clients of TestMildFaults (see mild_faults_test.go) that do not retry: a plain gRPC client and
// an HTTP client. They ignore most results, because a clientChecker checks every call. A trial is one run of a random
// scenario of faults.

// startOtherClients sends requests that are not retried after a rejection, until the context sending ends. These are
// the requests of clients other than etcd's Go client, and that client's calls other than Put and Get.
func (x *trial) startOtherClients(sending context.Context) {
	for client, conn := range []*grpc.ClientConn{x.dialPlainGRPC(), x.goClients[0].ActiveConnection()} {
		x.repeat(sending, func(ctx context.Context, i int) {
			x.sendAnyCall(ctx, conn, fmt.Sprintf("other-%d-%d", client, i))
		})
	}

	transport := &http.Transport{DialContext: x.dialService}
	x.t.Cleanup(transport.CloseIdleConnections)
	x.repeat(sending, func(ctx context.Context, i int) {
		path := "/v3/kv/range"
		if i%2 == 0 {
			path = "/v3/kv/put"
			x.writes.Add(1)
		}

		a := attempt{method: path, began: time.Now()}
		trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { a.member = c.Conn.RemoteAddr() }}
		a.err = postToService(httptrace.WithClientTrace(ctx, trace), transport, path)
		clientChecker{trial: x, name: "the HTTP client"}.checkRequest(a)
	})
}

// dialPlainGRPC returns a connection that balances its calls over all endpoints. It retries no call, and does not wait
// for a connection.
func (x *trial) dialPlainGRPC() *grpc.ClientConn {
	var state resolver.State
	for _, endpoint := range x.endpoints {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: endpoint})
	}
	members := manual.NewBuilderWithScheme("members")
	members.InitialState(state)

	options := append(clientChecker{trial: x, name: "the plain gRPC client"}.dialOptions(),
		grpc.WithResolvers(members),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(`{"loadBalancingPolicy": "round_robin"}`),
		grpc.WithDisableRetry(),
	)
	conn, err := grpc.NewClient("members:///localhost", options...)
	nodetest.NoError(x.t, err)

	x.t.Cleanup(func() { conn.Close() })
	return conn
}

// sendAnyCall sends a random call. name must be unused, and serves as the key, role or lock name.
func (x *trial) sendAnyCall(ctx context.Context, conn *grpc.ClientConn, name string) {
	kv := pb.NewKVClient(conn)
	leases := pb.NewLeaseClient(conn)
	locks := v3lockpb.NewLockClient(conn)
	lease := int64(x.goClients[0].lease)

	// Txn and Lock return keys. While such writes are running, a heavy request starts with a low budget and takes
	// several log entries (see writeWithinBudget in package etcdapi), which would fail the check of one entry per
	// write.
	calls := []string{"Put", "Range", "RoleAdd", "TimeToLive", "Grant"}
	if !x.has(heavyRequest) {
		calls = append(calls, "Txn", "Lock")
	}

	switch calls[rand.N(len(calls))] {
	case "Put":
		_, _ = kv.Put(ctx, &pb.PutRequest{Key: []byte(name)})
	case "Range":
		_, _ = kv.Range(ctx, &pb.RangeRequest{Key: []byte(name)})
	case "Txn":
		_, _ = kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{nodetest.OpPut(name, "v"), nodetest.OpGet(name)}})
	case "RoleAdd":
		_, _ = pb.NewAuthClient(conn).RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name})
	case "TimeToLive":
		_, _ = leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease})
	case "Grant":
		if granted, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 24 * 60 * 60}); err == nil {
			_, _ = leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: granted.ID})
		}
	case "Lock":
		if held, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte(name), Lease: lease}); err == nil {
			_, _ = locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: held.Key})
		}
	}
}

// dialService simulates a Kubernetes Service: it connects to a random ready member, or to any member if none is ready.
// HTTP clients know only one address, so they depend on such a load balancer.
func (x *trial) dialService(ctx context.Context, network, _ string) (net.Conn, error) {
	var all, ready []string
	x.mu.Lock()
	for _, m := range x.mu.inService {
		all = append(all, m.ClientAddress())
		if m.Readiness.UnreadyReason() == "" {
			ready = append(ready, m.ClientAddress())
		}
	}
	x.mu.Unlock()

	if len(ready) == 0 {
		ready = all
	}
	return x.cluster.Network.Host("service").Dial(ctx, network, ready[rand.N(len(ready))])
}

// postToService sends a request for one key to the JSON gateway. It converts an error response to a gRPC status.
func postToService(ctx context.Context, transport *http.Transport, path string) error {
	key := strings.NewReader(`{"key": "aHR0cA=="}`)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost"+path, key)
	if err != nil {
		return err
	}

	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode == http.StatusOK {
		return err
	}

	var refusal struct {
		Code    codes.Code
		Message string
	}
	if json.Unmarshal(body, &refusal) != nil || refusal.Code == codes.OK {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return status.Error(refusal.Code, refusal.Message)
}
