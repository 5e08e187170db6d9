package intercept

import (
	"context"

	"google.golang.org/grpc"

	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
)

// Authorizer identifies the caller of every request, enforces the method's access rule, and writes the audit log.
type Authorizer struct {
	Users  Users
	Logins *login.Service
	Audit  *Audit
	// CertificatesNameUsers identifies a caller without a token as the user in its certificate. Otherwise such a caller
	// is anonymous, as in etcd without --client-cert-auth.
	CertificatesNameUsers bool
}

// Users provides a member's users and roles.
type Users interface {
	// AuthState returns this member's current users and roles; see kv.Store.Auth.
	AuthState() *auth.State
	// CatchUp returns once this member has applied everything that was committed at the time of the call. It is not
	// counted as a read in the metrics.
	CatchUp(ctx context.Context) error
}

// Unary is the interceptor for unary requests.
func (a *Authorizer) Unary(
	ctx context.Context,
	request any,
	info *grpc.UnaryServerInfo,
	handle grpc.UnaryHandler,
) (response any, err error) {
	rule := ruleFor(info.FullMethod, request)
	ctx, err = a.admit(ctx, rule.callers)
	EndStage(ctx, StageAdmission)
	if err != nil {
		a.Audit.recordRejected(ctx, info.FullMethod, rule, request, err)
		return nil, err
	}

	response, err = handle(ctx, request)
	a.Audit.record(ctx, info.FullMethod, rule, request, err)
	a.Audit.recordWrites(ctx, info.FullMethod, request, response, err)
	return response, err
}

// Stream is the interceptor for streams.
func (a *Authorizer) Stream(
	server any,
	s grpc.ServerStream,
	info *grpc.StreamServerInfo,
	handle grpc.StreamHandler,
) error {
	rule := ruleFor(info.FullMethod, nil)
	ctx, err := a.admit(s.Context(), rule.callers)
	if err != nil {
		a.Audit.recordRejected(ctx, info.FullMethod, rule, nil, err)
		return err
	}

	err = handle(server, contextStream{s, ctx})
	a.Audit.record(ctx, info.FullMethod, rule, nil, err)
	return err
}

// admit identifies the caller and adds it to the context. It returns an error if the caller is not among the allowed
// callers.
func (a *Authorizer) admit(ctx context.Context, allowed callers) (context.Context, error) {
	switch allowed {
	case noCaller:
		return ctx, auth.ErrDenied
	case probes:
		return ctx, nil
	}

	caller, err := a.identify(ctx)
	if caller != (auth.Caller{}) {
		ctx = WithCaller(ctx, caller)
	}
	if err != nil {
		return ctx, err
	}
	a.chargeToCaller(ctx, caller)

	switch allowed {
	case anyCaller:
		return ctx, nil
	case anyUser:
		return ctx, Authorize(ctx, a.Users, func(auth.Rights) error { return nil })
	default:
		return ctx, Authorize(ctx, a.Users, auth.Rights.CheckRoot)
	}
}

// Check calls permits with the caller's rights in the given state. It returns nil if authentication is disabled.
func Check(ctx context.Context, state *auth.State, permits func(auth.Rights) error) error {
	if !state.Enabled() {
		return nil
	}
	rights, err := state.RightsOf(CallerOf(ctx))
	if err != nil {
		return err
	}
	return permits(rights)
}

// Authorize runs Check against this member's current state, and confirms a denial with ConfirmDenial.
func Authorize(ctx context.Context, users Users, permits func(auth.Rights) error) error {
	return ConfirmDenial(ctx, users, func() error { return Check(ctx, users.AuthState(), permits) })
}

// ConfirmDenial calls try. If try denies access, ConfirmDenial catches up with the log and calls try once more, because
// this member may not yet have applied a grant that another member has already acknowledged.
func ConfirmDenial(ctx context.Context, users Users, try func() error) error {
	if err := try(); err == nil || !auth.IsRefusal(err) {
		return err
	}

	err := users.CatchUp(ctx)
	EndStage(ctx, StageReadIndex)
	if err != nil {
		return err
	}
	return try()
}
