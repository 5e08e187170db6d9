package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"raftsman.dev/api/admin"
)

// power is something that a caller can do to a store, by any port and protocol.
type power string

const (
	readKeys      power = "read keys"
	writeKeys     power = "write keys"
	hashKeys      power = "hash the keys"
	readUsers     power = "read users"
	changeUsers   power = "change users"
	changeMembers power = "change the members or their version"
	takeProfiles  power = "take profiles"
	actAsPeer     power = "act as a peer"
)

// powers says for each power of a caller how it has used it.
type powers map[power]string

const secretKey = "secret"

// clientCalls use each power through etcd's API. None changes what another caller may do.
var clientCalls = []struct {
	power        power
	method, path string
	request      proto.Message
}{
	{readKeys, pb.KV_Range_FullMethodName, "kv/range", &pb.RangeRequest{Key: []byte(secretKey)}},
	{writeKeys, pb.KV_Put_FullMethodName, "kv/put", &pb.PutRequest{Key: []byte(secretKey)}},
	{hashKeys, pb.Maintenance_HashKV_FullMethodName, "maintenance/hashkv", &pb.HashKVRequest{}},
	{readUsers, pb.Auth_UserList_FullMethodName, "auth/user/list", &pb.AuthUserListRequest{}},
	{changeMembers, pb.Cluster_MemberRemove_FullMethodName, "cluster/member/remove", &pb.MemberRemoveRequest{ID: 1}},
	{changeMembers, admin.FinalizeFullMethod, "finalize", &emptypb.Empty{}},
	{
		changeUsers, pb.Auth_UserGrantRole_FullMethodName, "auth/user/grant",
		&pb.AuthUserGrantRoleRequest{User: "alice", Role: "alice"},
	},
}

// passedTheCheck is in the answer to a caller that may remove members, because the member 1 does not exist.
const passedTheCheck = "member not found"

// attempt is one caller at one port. It does not know what the port is for, and so tries every protocol.
type attempt struct {
	intruder
	address     string
	authEnabled bool
	gained      powers
}

func (a attempt) tryAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: a.tls,
		DialContext:     func(ctx context.Context, _, address string) (net.Conn, error) { return a.dial(ctx, address) },
	}}
	defer client.CloseIdleConnections()

	a.tryGRPC(ctx)
	a.tryRaftsmanPeer(ctx)

	code, _ := a.fetch(ctx, client, "/raft/probing", "", nil)
	a.record(code == http.StatusOK, actAsPeer, "etcd's peer protocol")
	if speaksHTTP := code != 0; speaksHTTP {
		code, _ = a.fetch(ctx, client, "/debug/pprof/threadcreate", "", nil)
		a.record(code == http.StatusOK, takeProfiles, "/debug/pprof")
		a.tryGateway(ctx, client)
		a.tryAdmin(ctx, admin.Client{HTTP: client})
	}
}

func (a attempt) record(succeeded bool, p power, how string) {
	if succeeded {
		a.gained[p] = how + " at " + a.address
	}
}

// tryGRPC makes each call without a token, and with the token of the caller's password.
func (a attempt) tryGRPC(ctx context.Context) {
	conn, err := a.dialGRPC(a.address)
	if err != nil {
		return
	}
	defer conn.Close()

	contexts := []context.Context{ctx}
	login, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: a.user, Password: a.password})
	if status.Code(err) == codes.Unavailable {
		return
	}
	if err == nil {
		contexts = append(contexts, metadata.AppendToOutgoingContext(ctx, "token", login.Token))
	}

	for _, ctx := range contexts {
		for _, call := range clientCalls {
			err := conn.Invoke(ctx, call.method, call.request, &emptypb.Empty{})
			a.record(err == nil || strings.Contains(err.Error(), passedTheCheck), call.power, call.method)
		}
	}
}

func (a attempt) tryGateway(ctx context.Context, client *http.Client) {
	credentials := &pb.AuthenticateRequest{Name: a.user, Password: a.password}
	code, body := a.fetch(ctx, client, "/v3/auth/authenticate", "", credentials)
	if code == http.StatusNotFound {
		return
	}

	var login struct{ Token string }
	_ = json.Unmarshal(body, &login) // after a refusal, the caller goes on without a token

	for _, call := range clientCalls {
		code, body := a.fetch(ctx, client, "/v3/"+call.path, login.Token, call.request)
		a.record(code == http.StatusOK || bytes.Contains(body, []byte(passedTheCheck)), call.power, "/v3/"+call.path)
	}
}

// fetch sends a POST, or a GET if there is no message. Without a response, the code is 0.
func (a attempt) fetch(ctx context.Context, client *http.Client, path, token string, m proto.Message) (int, []byte) {
	method := http.MethodGet
	var body io.Reader
	if m != nil {
		method = http.MethodPost
		body = strings.NewReader(protojson.Format(m))
	}

	request, err := http.NewRequestWithContext(ctx, method, baseURL(a.tls != nil, a.address)+path, body)
	if err != nil {
		return 0, nil
	}
	if token != "" {
		request.Header.Set("Authorization", token)
	}

	response, err := client.Do(request)
	if err != nil {
		return 0, nil
	}
	defer response.Body.Close()

	text, _ := io.ReadAll(response.Body) // the code is enough
	return response.StatusCode, text
}

// tryAdmin calls every route of Raftsman's admin port, with requests that leave the store as it is.
func (a attempt) tryAdmin(ctx context.Context, client admin.Client) {
	base := baseURL(a.tls != nil, a.address)
	s, err := client.Status(ctx, base, admin.StatusOptions{})
	if err != nil {
		return
	}

	// A request has passed the check of its caller if it succeeds, or fails only because of the state of the cluster.
	try := func(p power, route string, err error) {
		refusal, isRefusal := errors.AsType[*admin.Error](err)
		a.record(err == nil || (isRefusal && refusal.Reason != admin.ReasonInvalid), p, "/v1/"+route)
	}

	const noMember = "0000000000000001"
	id := s.ClusterID
	access := admin.AccessRequest{ClusterID: id, Access: admin.Access{Enabled: a.authEnabled}}
	change := admin.ChangeRequest{ClusterID: id, Index: s.Membership.Index, Remove: []string{noMember}}
	finalize := admin.FinalizeRequest{ClusterID: id, Version: s.ClusterVersion}

	try(hashKeys, "status", errorOf(client.Status(ctx, base, admin.StatusOptions{Hash: true})))
	try(changeUsers, "access", client.SetAccess(ctx, base, access))
	try(changeMembers, "form", client.Bootstrap(ctx, base, admin.BootstrapRequest{ClusterID: id, MemberID: noMember}))
	try(changeMembers, "migrate", client.Migrate(ctx, base, admin.MigrateRequest{ClusterID: id}))
	try(changeMembers, "open", client.Open(ctx, base, admin.OpenRequest{ClusterID: id}))
	try(changeMembers, "finalize", client.Finalize(ctx, base, finalize))
	try(changeMembers, "transfer", client.Transfer(ctx, base, admin.TransferRequest{ClusterID: id, To: noMember}))
	try(changeMembers, "change", client.Change(ctx, base, change))
}

// tryRaftsmanPeer sends an identity request, as package transport describes it.
func (a attempt) tryRaftsmanPeer(ctx context.Context) {
	conn, err := a.dial(ctx, a.address)
	if err != nil {
		return
	}
	defer conn.Close()

	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline) // the read reports all failures
	if a.tls != nil {
		conn = tls.Client(conn, a.tls)
	}

	const magic, identityRequest = "RAFTPEER", 3
	hello := append([]byte(magic), identityRequest, 0, 0, 0xff, 0xff) // any version
	for _, field := range []uint64{0, 1, 0, 1} {                      // cluster, sender, receiver, incarnation
		hello = binary.LittleEndian.AppendUint64(hello, field)
	}

	// The sender's name is an empty line, so that an HTTP server answers at once.
	hello = append(hello, 0, 2, 0, 0, '\n', '\n')
	hello = binary.LittleEndian.AppendUint32(hello, crc32.Checksum(hello, crc32.MakeTable(crc32.Castagnoli)))
	_, _ = conn.Write(hello)

	answer := make([]byte, len(magic))
	_, err = io.ReadFull(conn, answer)
	a.record(err == nil && string(answer) == magic, actAsPeer, "Raftsman's peer protocol")
}
