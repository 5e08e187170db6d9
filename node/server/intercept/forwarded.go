package intercept

import (
	"context"
	"encoding/binary"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"raftsman.dev/node/store/auth"
)

// TimeToLiveStream is the method through which followers forward LeaseTimeToLive requests, any number on one stream.
// Only the server for forwarded requests has it.
const (
	ForwardingService          = "raftsman.Forwarding"
	TimeToLiveStream           = "TimeToLiveStream"
	TimeToLiveStreamFullMethod = "/" + ForwardingService + "/" + TimeToLiveStream
)

// MemberCredentials returns the gRPC credentials for the server that handles requests forwarded by other members.
// FromMember is true for all requests to that server, so the server must accept connections only from members.
func MemberCredentials() credentials.TransportCredentials {
	return memberCredentials{insecure.NewCredentials()}
}

// FromMember reports whether another member forwarded the request over the peer port. This is a property of the
// connection, so a client cannot forge it.
func FromMember(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && p.AuthInfo == memberInfo{}
}

// memberCredentials marks connections as coming from members. The peer port has already authenticated them.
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

// forwardedCallerKey is the metadata key for the original caller of a forwarded request. The value is
// auth.Caller.Number (8 bytes, big-endian) followed by the caller's name. The key is ignored on the client port.
const forwardedCallerKey = "raftsman-caller-bin"

// WithForwardedCaller returns the context for forwarding a request to the leader. It adds the caller to the outgoing
// metadata.
func WithForwardedCaller(ctx context.Context) context.Context {
	caller := CallerOf(ctx)
	return metadata.AppendToOutgoingContext(ctx, forwardedCallerKey,
		string(binary.BigEndian.AppendUint64(nil, caller.Number))+caller.Name)
}

func forwardedCaller(ctx context.Context) auth.Caller {
	values := metadata.ValueFromIncomingContext(ctx, forwardedCallerKey)
	if len(values) != 1 || len(values[0]) < 8 {
		return auth.Caller{}
	}
	return auth.Caller{Number: binary.BigEndian.Uint64([]byte(values[0][:8])), Name: values[0][8:]}
}
