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

// memberCredentials mark connections as coming from members. The peer port has authenticated them already.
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

// forwardedCallerKey is the metadata key for the caller of a forwarded request: its number (8 bytes, big-endian), then
// its name. It is ignored on the client port.
const forwardedCallerKey = "raftsman-caller-bin"

// WithForwardedCaller returns the context in which a request is forwarded to the leader.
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
