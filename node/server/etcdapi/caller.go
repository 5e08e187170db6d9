package etcdapi

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
)

// callerKey is the context key of a request's caller.
type callerKey struct{}

// callerOf returns the caller that Authorizer has identified. A stream keeps its caller when the token expires.
func callerOf(ctx context.Context) auth.Caller {
	caller, _ := ctx.Value(callerKey{}).(auth.Caller)
	return caller
}

// identify returns the caller of a request: the user of its token, or without a token the user of its certificate. It
// also runs while authentication is disabled, which may change before the request ends. An invalid token is no error
// here: its caller matches no user.
func (s *Services) identify(ctx context.Context) (auth.Caller, error) {
	if FromMember(ctx) {
		return forwardedCaller(ctx), nil
	}

	token, ok := tokenOf(ctx)
	if !ok {
		return auth.Caller{Name: certificateUser(ctx)}, nil
	}

	caller, err := s.Logins.Verify(s.AuthState(), token)
	if errors.Is(err, login.ErrNewer) {
		if err := s.CatchUp(ctx); err != nil {
			return caller, err
		}
		caller, _ = s.Logins.Verify(s.AuthState(), token)
	}

	return caller, nil
}

// tokenOf returns the token of a request, if it has one.
func tokenOf(ctx context.Context) (string, bool) {
	tokens := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC)
	if len(tokens) == 0 {
		tokens = metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameSwagger)
	}
	if len(tokens) == 0 {
		return "", false
	}
	return strings.TrimPrefix(tokens[0], "Bearer "), true
}

// extendToken counts a step of a running call as a use of its token. etcd checks the token at each renewal, each new
// watcher and each step of a lock or an election, and each check extends a simple token.
func (s *Services) extendToken(ctx context.Context) {
	if token, ok := tokenOf(ctx); ok {
		s.Logins.Extend(token)
	}
}

// certificateUser returns the user that the connection's verified certificate names, or "". For a call of the JSON
// gateway, that is the connection of the HTTP client.
func certificateUser(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.VerifiedChains) > 0 {
			return pki.UserOf(info.State.VerifiedChains[0][0])
		}
	}
	return ""
}

// forwardedCallerKey is the metadata key for the caller of a forwarded request: its number (8 bytes, big-endian), then
// its name. It is ignored on the client port.
const forwardedCallerKey = "raftsman-caller-bin"

// withForwardedCaller returns the context in which a request is forwarded to the leader.
func withForwardedCaller(ctx context.Context) context.Context {
	caller := callerOf(ctx)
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
