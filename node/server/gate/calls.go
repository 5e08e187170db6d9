package gate

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/intercept"
)

// Unary is the interceptor for unary requests.
func (g *Gate) Unary(
	ctx context.Context,
	request any,
	info *grpc.UnaryServerInfo,
	handle grpc.UnaryHandler,
) (response any, err error) {
	err = g.serve(ctx, info.FullMethod, request, func(ctx context.Context) (err error) {
		response, err = handle(ctx, request)
		return err
	})
	return response, err
}

// Stream is the interceptor for streams.
func (g *Gate) Stream(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, h grpc.StreamHandler) error {
	if info.FullMethod == pb.KV_RangeStream_FullMethodName {
		stream = rangeStream{stream, g}
	}

	return g.serve(stream.Context(), info.FullMethod, nil, func(ctx context.Context) error {
		return h(server, intercept.WithContext(ctx, stream))
	})
}

// serve refuses a call, or runs it until the gate ends calls of its kind. request is nil for a stream.
func (g *Gate) serve(ctx context.Context, method string, request any, handle func(context.Context) error) error {
	n := needsOf(ctx, method, request)
	if err := g.admit(ctx, n); err != nil {
		return g.cfg.Finish(err)
	}
	if n == needsNothing {
		return handle(ctx)
	}

	var unmet context.Context
	switch {
	case mustStayOpen(ctx, method):
		unmet = g.lastingCalls.context()
	case n == needsLeader:
		unmet = g.leaderCalls.context()
	default:
		unmet = g.clusterCalls.context()
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(unmet, cancel)()

	err := handle(ctx)
	if err != nil && unmet.Err() != nil {
		return g.cfg.Finish(g.unhealthy()) // clients would take the handler's "canceled" for their own doing
	}
	return err
}

// admit returns the error with which a new call is refused, or nil.
func (g *Gate) admit(ctx context.Context, n needs) error {
	if err := g.AwaitStart(ctx); err != nil {
		return err
	}

	state := g.State()
	switch {
	case !state.refusesCalls() || n.metBy(g.cfg.Member.Verdict()):
		return nil
	case state == CutOff && n == needsWrite && admission.HTTPCallOf(ctx) == nil:
		return outcome.ErrWriteElsewhere // a client with all endpoints keeps sending a third of its writes here
	case state == CutOff && intercept.RequiresLeader(ctx):
		return rpctypes.ErrGRPCNoLeader // there may be none, and this client has asked to know
	}
	return g.unhealthy()
}

// unhealthy returns the error that names this member and its fault.
func (g *Gate) unhealthy() error {
	if u := g.cfg.Member.Verdict().Unhealthy; u != nil {
		return fmt.Errorf("%s is unhealthy: %s: %w", g.cfg.Name, u.Message, outcome.ErrUseOtherMember)
	}
	return fmt.Errorf("%s does not serve clients: %w", g.cfg.Name, outcome.ErrUseOtherMember)
}

// rangeStream admits a streamed read once its request shows whether it is serializable.
type rangeStream struct {
	grpc.ServerStream
	gate *Gate
}

// RecvMsg implements grpc.ServerStream.
func (s rangeStream) RecvMsg(request any) error {
	if err := s.ServerStream.RecvMsg(request); err != nil {
		return err
	}
	return s.gate.admit(s.Context(), needsOf(s.Context(), pb.KV_Range_FullMethodName, request))
}
