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

// needs classifies a call by what the member must be able to do in order to serve it. The gate uses it to decide which
// calls an unhealthy member rejects.
type needs uint8

const (
	needsNothing    needs = iota // reads only local state, or is an administrative call
	needsLocalStore              // is a watch that can follow the local store, however far that lags
	needsLeader                  // is answered by the leader, however far the local store lags
	needsRead                    // needs an up-to-date store
	needsWrite                   // like needsRead, but clients retry it only if it definitely had no effect
)

// metBy reports whether a call with these needs can still be served by a member that is sending its clients away, which
// means that it is unhealthy and makes them fail over to other members. v is its latest health verdict.
func (n needs) metBy(v *health.Verdict) bool {
	return n == needsNothing || n == needsLocalStore || (n == needsLeader && v.ReachesLeader)
}

// needsOf classifies a call. request is nil for a stream.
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
		// Reject a watch only if the client is known to reopen it. Some client libraries cannot tell a rejected watch
		// from a watch without events, so accept their watches, as etcd does.
		if !intercept.ResumesStreams(ctx) {
			return needsLocalStore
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

	// Some Auth methods only read, but etcd's client applies its retry policy for writes even to logins.
	if strings.HasPrefix(method, "/"+pb.Auth_ServiceDesc.ServiceName+"/") {
		return needsWrite
	}
	return needsNothing
}

// mustStayOpen reports whether a running call must survive a fault, because it does in etcd and its client may never
// retry it.
func mustStayOpen(ctx context.Context, method string) bool {
	switch method {
	case pb.Watch_Watch_FullMethodName:
		return !intercept.ResumesStreams(ctx)

	case pb.Lease_LeaseKeepAlive_FullMethodName:
		return true // only the handler knows whether a renewal is late; see RejectsRenewals

	case v3lockpb.Lock_Lock_FullMethodName,
		v3electionpb.Election_Campaign_FullMethodName,
		v3electionpb.Election_Observe_FullMethodName:
		return true // not even etcd's Go client retries these
	}
	return false
}

func onlySerializableReads(r *pb.TxnRequest) bool {
	other := func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() }
	hasOperations := len(r.Success)+len(r.Failure) > 0
	return hasOperations && !slices.ContainsFunc(r.Success, other) && !slices.ContainsFunc(r.Failure, other)
}
