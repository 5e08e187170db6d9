package gate

import (
	"context"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
	"raftsman.dev/node/server/health"
	"raftsman.dev/node/server/intercept"
)

// needs says what a member must achieve to serve a call.
type needs uint8

const (
	needsNothing    needs = iota // the call reads this member's own state, or is an administrator's
	needsSoundStore              // it follows this member's store, however far that lags
	needsLeader                  // the leader answers it, however far this member's store lags
	needsRead                    // it needs an up-to-date store
	needsWrite                   // it needs that too, and a client repeats it only if it certainly had no effect
)

// metBy reports whether a member that sends its clients away still serves such a call.
func (n needs) metBy(v *health.Verdict) bool {
	return n == needsNothing || n == needsSoundStore || (n == needsLeader && v.ReachesLeader)
}

// needsOf returns the needs of a call. request is nil for a stream.
func needsOf(ctx context.Context, method string, request any) needs {
	switch method {
	case pb.KV_Range_FullMethodName:
		if r, ok := request.(*pb.RangeRequest); ok && r.Serializable {
			return needsNothing
		}
		return needsRead

	case pb.KV_Txn_FullMethodName:
		if r, ok := request.(*pb.TxnRequest); ok && onlySerializableReads(r) {
			return needsNothing
		}
		return needsWrite

	case pb.Cluster_MemberList_FullMethodName:
		if r, ok := request.(*pb.MemberListRequest); ok && !r.Linearizable {
			return needsNothing
		}
		return needsRead

	case pb.Lease_LeaseKeepAlive_FullMethodName,
		pb.Lease_LeaseTimeToLive_FullMethodName:
		return needsLeader

	case pb.Watch_Watch_FullMethodName:
		// To some libraries, a refused watch looks like a watch without events. etcd accepts it.
		if !intercept.ResumesStreams(ctx) {
			return needsSoundStore
		}
		return needsRead

	case v3electionpb.Election_Leader_FullMethodName,
		v3electionpb.Election_Observe_FullMethodName:
		return needsRead

	case pb.KV_Put_FullMethodName,
		pb.KV_DeleteRange_FullMethodName,
		pb.KV_Compact_FullMethodName,
		pb.Lease_LeaseGrant_FullMethodName,
		pb.Lease_LeaseRevoke_FullMethodName,
		v3lockpb.Lock_Lock_FullMethodName,
		v3lockpb.Lock_Unlock_FullMethodName,
		v3electionpb.Election_Campaign_FullMethodName,
		v3electionpb.Election_Proclaim_FullMethodName,
		v3electionpb.Election_Resign_FullMethodName:
		return needsWrite
	}

	// Some of these only read, but etcd's client retries even a login like a write.
	if strings.HasPrefix(method, "/"+pb.Auth_ServiceDesc.ServiceName+"/") {
		return needsWrite
	}
	return needsNothing
}

// mustStayOpen reports whether a call outlasts a fault on etcd, and its client may never repeat it.
func mustStayOpen(ctx context.Context, method string) bool {
	switch method {
	case pb.Watch_Watch_FullMethodName:
		return !intercept.ResumesStreams(ctx)

	case pb.Lease_LeaseKeepAlive_FullMethodName:
		return true // only the handler knows whether a renewal is late: see RejectsRenewals

	case v3lockpb.Lock_Lock_FullMethodName,
		v3electionpb.Election_Campaign_FullMethodName,
		v3electionpb.Election_Observe_FullMethodName:
		return true // not even etcd's Go client repeats these
	}
	return false
}

func onlySerializableReads(r *pb.TxnRequest) bool {
	other := func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() }
	hasOperations := len(r.Success)+len(r.Failure) > 0
	return hasOperations && !slices.ContainsFunc(r.Success, other) && !slices.ContainsFunc(r.Failure, other)
}
