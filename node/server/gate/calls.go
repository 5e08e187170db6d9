package gate

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/kv"
)

// This file has the gRPC interceptors through which the Gate makes clients fail over from an unhealthy member. They
// reject new calls that the member cannot serve, and cancel running calls. The decision depends on what a call needs
// (needsOf): nothing, the local store, the leader, or an up-to-date store for a read or a write.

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

// serve either rejects a call, or runs handle with a context that is canceled when the member can no longer serve calls
// of that kind. request is nil for a stream.
func (g *Gate) serve(ctx context.Context, method string, request any, handle func(context.Context) error) error {
	n := needsOf(ctx, method, request)
	if err := g.admit(ctx, n); err != nil {
		return g.cfg.Finish(err)
	}
	if n == needsNothing {
		return handle(ctx)
	}

	// The gate cancels each of these contexts when the running calls of that kind must end. lastingCalls are calls that
	// clients may never retry, leaderCalls need only the leader, and clusterCalls are all others.
	var endCall context.Context
	switch {
	case mustStayOpen(ctx, method):
		endCall = g.lastingCalls.context()
	case n == needsLeader:
		endCall = g.leaderCalls.context()
	default:
		endCall = g.clusterCalls.context()
	}

	ctx, stop := grpclimit.CancelWith(ctx, endCall)
	defer stop()

	err := handle(ctx)
	// If the gate has ended the call, report the fault. A client would take "canceled" for its own cancellation.
	if err != nil && endCall.Err() != nil {
		return g.cfg.Finish(g.unhealthy()) // Finish counts the error and converts it to a gRPC status
	}
	return err
}

// admit returns the error with which a new call must be rejected, or nil if the call may proceed.
func (g *Gate) admit(ctx context.Context, n needs) error {
	if err := g.AwaitStart(ctx); err != nil {
		return err
	}

	// In the state CutOff, the member is unhealthy but still accepts connections, because no other member is known to
	// be serving.
	state := g.State()
	switch {
	case !state.rejectsCalls() || n.metBy(g.cfg.Member.Verdict()):
		return nil
	case (state == CutOff || g.isStandby()) && n == needsWrite && admission.HTTPCallOf(ctx) == nil:
		// A gRPC client balances its calls over all connected members, so it keeps sending writes here. This error
		// makes it retry them at another member.
		return outcome.ErrWriteElsewhere
	case state == CutOff && intercept.RequiresLeader(ctx):
		return rpctypes.ErrGRPCNoLeader // there may be no leader, and the client has asked to be told
	}
	return g.unhealthy()
}

// unhealthy returns an error that identifies this member and its fault, and tells the client to use another member.
func (g *Gate) unhealthy() error {
	if g.isStandby() {
		return kv.ErrStandby
	}
	if u := g.cfg.Member.Verdict().Unhealthy; u != nil {
		return fmt.Errorf("%s is unhealthy: %s: %w", g.cfg.Name, u.Message, outcome.ErrUseOtherMember)
	}
	return fmt.Errorf("%s does not serve clients: %w", g.cfg.Name, outcome.ErrUseOtherMember)
}

// rangeStream postpones the admission of a RangeStream call until the request has arrived, because only the request
// shows whether the read is serializable.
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

func (g *Gate) isStandby() bool { return errors.Is(g.cfg.Member.Serving(), kv.ErrStandby) }
