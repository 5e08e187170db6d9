package intercept

import (
	"context"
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

// WithCaller returns the context of a request whose caller is identified.
func WithCaller(ctx context.Context, caller auth.Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, caller)
}

// CallerOf returns the caller that Authorizer has identified. A stream keeps its caller when the token expires.
func CallerOf(ctx context.Context) auth.Caller {
	caller, _ := ctx.Value(callerKey{}).(auth.Caller)
	return caller
}

// identify returns the caller of a request: the user of its token, or without a token the user of its certificate. It
// also runs while authentication is disabled, which may change before the request ends. An invalid token is no error
// here: its caller matches no user.
func (a *Authorizer) identify(ctx context.Context) (auth.Caller, error) {
	if FromMember(ctx) {
		return forwardedCaller(ctx), nil
	}

	token, ok := TokenOf(ctx)
	if !ok {
		return a.holderOf(certificateUser(ctx)), nil
	}

	caller, err := a.Logins.Verify(a.Users.AuthState(), token)
	if errors.Is(err, login.ErrNewer) {
		if err := a.Users.CatchUp(ctx); err != nil {
			return caller, err
		}
		caller, _ = a.Logins.Verify(a.Users.AuthState(), token)
	}

	return caller, nil
}

// holderOf returns the caller who has shown nothing but a certificate with a name.
func (a *Authorizer) holderOf(name string) auth.Caller {
	if !a.CertificatesNameUsers {
		return auth.Caller{}
	}
	return auth.Caller{Name: name}
}

// TokenOf returns the token of a request, if it has one.
func TokenOf(ctx context.Context) (string, bool) {
	tokens := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC)
	if len(tokens) == 0 {
		tokens = metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameSwagger)
	}
	if len(tokens) == 0 {
		return "", false
	}
	return strings.TrimPrefix(tokens[0], "Bearer "), true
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
