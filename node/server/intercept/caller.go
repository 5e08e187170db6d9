package intercept

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
)

// bearerPrefix may precede an auth token.
const bearerPrefix = "Bearer "

// callerKey is the context key for a request's caller.
type callerKey struct{}

// WithCaller returns a context that carries the request's caller.
func WithCaller(ctx context.Context, caller auth.Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, caller)
}

// CallerOf returns the caller that the Authorizer identified. A stream keeps its caller even after the token expires.
func CallerOf(ctx context.Context) auth.Caller {
	caller, _ := ctx.Value(callerKey{}).(auth.Caller)
	return caller
}

// identify returns a request's caller. That is the token's user, or the certificate's user if there is no token. It
// runs even while authentication is disabled, because authentication may be enabled before the request ends. An invalid
// token is not an error here, but yields a caller that matches no user.
func (a *Authorizer) identify(ctx context.Context) (auth.Caller, error) {
	if FromMember(ctx) {
		return forwardedCaller(ctx), nil
	}

	token, ok := TokenOf(ctx)
	if !ok {
		return a.certificateCaller(certificateUser(ctx)), nil
	}
	return a.tokenCaller(ctx, token)
}

// HasLogin reports whether an HTTP request carries the auth token of an existing user, or authentication is disabled.
func (a *Authorizer) HasLogin(r *http.Request) bool {
	token := strings.TrimPrefix(r.Header.Get("Authorization"), bearerPrefix)
	caller, _ := a.tokenCaller(r.Context(), token) // after an error, the caller matches no user
	_, err := a.Users.AuthState().RightsOf(caller)
	return err == nil
}

// tokenCaller returns the user of an auth token. It fails only if the member cannot catch up.
func (a *Authorizer) tokenCaller(ctx context.Context, token string) (auth.Caller, error) {
	caller, err := a.Logins.Verify(a.Users.AuthState(), token)
	// The token may have been issued after the last auth change that this member has applied. Catch up, and verify
	// again.
	if errors.Is(err, login.ErrNewer) {
		if err := a.Users.CatchUp(ctx); err != nil {
			return caller, err
		}
		caller, _ = a.Logins.Verify(a.Users.AuthState(), token)
	}

	return caller, nil
}

// certificateCaller returns the caller for a client that has presented only a certificate with the given name.
func (a *Authorizer) certificateCaller(name string) auth.Caller {
	if !a.CertificatesNameUsers {
		return auth.Caller{}
	}
	return auth.Caller{Name: name}
}

// TokenOf returns the request's auth token, if it has one.
func TokenOf(ctx context.Context) (string, bool) {
	tokens := grpclimit.Header(ctx, rpctypes.TokenFieldNameGRPC)
	if len(tokens) == 0 {
		tokens = grpclimit.Header(ctx, rpctypes.TokenFieldNameSwagger)
	}
	if len(tokens) == 0 {
		return "", false
	}
	return strings.TrimPrefix(tokens[0], bearerPrefix), true
}

// certificateUser returns the user name in the connection's verified client certificate, or "". For a call through the
// JSON gateway, the context describes the HTTP client's connection.
func certificateUser(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.VerifiedChains) > 0 {
			return pki.UserOf(info.State.VerifiedChains[0][0])
		}
	}
	return ""
}
