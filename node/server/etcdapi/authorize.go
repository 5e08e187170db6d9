package etcdapi

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// Authorizer identifies the caller of every request, enforces the rule of its method, and writes the audit log.
type Authorizer struct {
	Services Services
}

// Options returns the interceptors.
func (a *Authorizer) Options() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(a.unary), grpc.ChainStreamInterceptor(a.stream)}
}

func (a *Authorizer) unary(
	ctx context.Context,
	request any,
	info *grpc.UnaryServerInfo,
	handle grpc.UnaryHandler,
) (response any, err error) {
	rule := ruleFor(info.FullMethod, request)
	ctx, err = a.admit(ctx, rule.callers)
	endStage(ctx, stageAdmission)
	if err == nil {
		response, err = handle(ctx, request)
	}
	a.Services.Audit.record(ctx, info.FullMethod, rule, request, err)
	return response, err
}

func (a *Authorizer) stream(
	server any,
	s grpc.ServerStream,
	info *grpc.StreamServerInfo,
	handle grpc.StreamHandler,
) error {
	rule := ruleFor(info.FullMethod, nil)
	ctx, err := a.admit(s.Context(), rule.callers)
	if err == nil {
		err = handle(server, contextStream{s, ctx})
	}
	a.Services.Audit.record(ctx, info.FullMethod, rule, nil, err)
	return err
}

// admit returns a context with the caller, and an error if the caller is not among the allowed ones.
func (a *Authorizer) admit(ctx context.Context, allowed callers) (context.Context, error) {
	switch allowed {
	case noCaller:
		return ctx, auth.ErrDenied
	case probes:
		return ctx, nil
	}

	caller, err := a.Services.identify(ctx)
	if caller != (auth.Caller{}) {
		ctx = context.WithValue(ctx, callerKey{}, caller)
	}
	if err != nil {
		return ctx, err
	}
	a.Services.chargeToCaller(ctx, caller)

	switch allowed {
	case anyCaller:
		return ctx, nil
	case anyUser:
		return ctx, a.Services.authorize(ctx, func(auth.Rights) error { return nil })
	default:
		return ctx, a.Services.authorize(ctx, auth.Rights.CheckRoot)
	}
}

// check passes the caller's rights in a state to permits, unless authentication is disabled.
func check(ctx context.Context, state *auth.State, permits func(auth.Rights) error) error {
	if !state.Enabled() {
		return nil
	}
	rights, err := state.RightsOf(callerOf(ctx))
	if err != nil {
		return err
	}
	return permits(rights)
}

// authorize is check on this member's current state, with confirmRefusal.
func (s *Services) authorize(ctx context.Context, permits func(auth.Rights) error) error {
	return s.confirmRefusal(ctx, func() error { return check(ctx, s.AuthState(), permits) })
}

// confirmRefusal calls try. If that refuses the caller, it catches up and calls it once more: this member may not have
// applied a grant that another member has already acknowledged.
func (s *Services) confirmRefusal(ctx context.Context, try func() error) error {
	if err := try(); err == nil || !auth.IsRefusal(err) {
		return err
	}

	err := s.CatchUp(ctx)
	endStage(ctx, stageReadIndex)
	if err != nil {
		return err
	}
	return try()
}

// propose replicates a client's command and returns its result or its error. The store checks the permissions when it
// applies the command. The check here keeps refused commands out of the log.
//
// While authentication is disabled, a command has no caller, which keeps the log smaller. If authentication is enabled
// before the command is applied, it does nothing, and is proposed again with its caller.
func (s *Services) propose(ctx context.Context, c kv.Command) (kv.Result, error) {
	for {
		err := s.authorize(ctx, func(r auth.Rights) error {
			c.Caller = callerOf(ctx)
			return s.Authorize(r, c)
		})
		if err != nil {
			return kv.Result{}, err
		}

		res, err := s.Propose(ctx, c)
		endStage(ctx, stageReplication)
		if err != nil {
			return res, err
		}
		if !errors.Is(res.Err, auth.ErrNoUser) {
			return res, res.Err
		}
	}
}

// read executes a client's read-only transaction. If the permissions have changed meanwhile, it checks them again: see
// kv.Store.Auth.
func (s *Services) read(ctx context.Context, c kv.Command) (kv.Result, error) {
	before := s.AuthState()
	permits := func(r auth.Rights) error { return s.Authorize(r, c) }
	if err := s.authorize(ctx, permits); err != nil {
		return kv.Result{}, err
	}

	res, err := s.Read(ctx, c.Txn)
	endStage(ctx, stageRead)
	if after := s.AuthState(); after != before {
		if err := check(ctx, after, permits); err != nil {
			return kv.Result{}, err
		}
	}
	return res, err
}
