package etcdapi

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/server/etcdapi/concurrency"
	"raftsman.dev/node/server/etcdapi/forwarding"
	"raftsman.dev/node/server/etcdapi/wire"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// Limits holds the configurable limits on client requests.
type Limits struct {
	// RequestBytes is the maximum encoded size of a write. A larger write is rejected with "request is too large". The
	// default is 1.5 MiB, as in etcd.
	RequestBytes int
	// TxnOps is the maximum number of operations in a transaction. The default is 128, as in etcd.
	TxnOps int
	// TxnWork is the maximum number of keys that a write may visit. A write that fails with a lower limit is proposed
	// again with higher limits, and TxnWork is the limit of the last attempt (see command.Limits). The default is
	// 1,000,000.
	TxnWork int
	// Leases is the maximum number of leases. It is sent with every grant, so that all members apply the same limit.
	// The default is 200,000.
	Leases int
}

// MaxRequestBytes is the largest valid value of Limits.RequestBytes. A write becomes a single log entry, and 1 MiB of
// the entry's payload is left for the fields that the command adds to the request.
const MaxRequestBytes = raft.MaxPayload - 1<<20

// Default sets the limits to their defaults if they are 0.
func (l *Limits) Default() {
	l.RequestBytes = cmp.Or(l.RequestBytes, 1536<<10)
	l.TxnOps = cmp.Or(l.TxnOps, 128)
	l.TxnWork = cmp.Or(l.TxnWork, limit.DefaultWork)
	l.Leases = cmp.Or(l.Leases, limit.DefaultLeases)
}

// grant returns the command that grants a lease.
func (l Limits) grant(lease *kv.Lease) command.Command {
	return command.Command{Grant: lease, Limits: command.Limits{Leases: l.Leases}}
}

// frameOverhead is how many bytes a message may exceed RequestBytes by before gRPC itself rejects it, as in etcd.
const frameOverhead = 512 << 10

// MaxMessageBytes is the maximum message size to configure in gRPC.
func (l Limits) MaxMessageBytes() int { return l.RequestBytes + frameOverhead }

// Register registers the etcd services with two grpclimit.Servers. Methods that Raftsman does not implement return
// Unimplemented. The returned function closes the connections to the leader, and must be called after the server has
// stopped.
func Register(s forwarding.Servers, services Services, limits Limits) func() {
	leader := forwarding.NewLeader(services)
	keys := &kvServer{services: services, limits: limits}
	leases := &leaseServer{services: services, limits: limits, leader: leader}

	pb.RegisterKVServer(s, keys)
	pb.RegisterClusterServer(s, &clusterServer{services: services, leader: leader})
	pb.RegisterMaintenanceServer(s, &maintenanceServer{services: services})
	pb.RegisterWatchServer(s, &watchServer{services: services, limits: limits})
	pb.RegisterLeaseServer(s, leases)
	pb.RegisterAuthServer(s, &authServer{services: services})
	concurrency.Register(s, queueStore{kvServer: keys, Users: services.Auth})
	registerOwnMethods(s, services)
	forwarding.RegisterTimeToLive(s.Members, services, leases.remainingTime)
	return leader.Close
}

// kvServer implements etcd's KV service.
type kvServer struct {
	pb.UnimplementedKVServer
	services Services
	limits   Limits

	limitedWrites atomic.Int64 // number of writes with limits that are in progress; see writeWithinBudget
}

// header returns this member's response header with the given revision.
func header(services Services, revision kv.Revision) *pb.ResponseHeader {
	h := services.Header()
	return &pb.ResponseHeader{ClusterId: h.ClusterID, MemberId: h.MemberID, RaftTerm: h.Term, Revision: int64(revision)}
}

// Range reads a key or a range. A serializable request reads this member's local state, which may be stale.
func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	q, err := fromRange(r)
	if err != nil {
		return nil, err
	}
	res, err := s.read(ctx, command.Txn{Success: []command.Op{{Range: q}}}, r.GetSerializable())
	if err != nil {
		return nil, err
	}

	out := wire.ToRange(res.Responses[0].Range, header(s.services, res.Revision))
	wire.RespondWithPairs(ctx, out, res.Responses[0])
	return out, nil
}

// Put writes one key.
func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	q, err := fromPut(r)
	if err != nil {
		return nil, err
	}
	res, err := s.write(ctx, r, command.Txn{Success: []command.Op{{Put: q}}})
	if err != nil {
		return nil, err
	}

	// The revision comes from the result. The store's current revision may already belong to a later write, and a
	// client that watches from the next revision would miss that write.
	out := &pb.PutResponse{Header: header(s.services, res.Revision)}
	wire.RespondWithPairs(ctx, out, res.Responses[0])
	return out, nil
}

// DeleteRange deletes a key or a range.
func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	q, err := fromDelete(r)
	if err != nil {
		return nil, err
	}
	res, err := s.write(ctx, r, command.Txn{Success: []command.Op{{Delete: q}}})
	if err != nil {
		return nil, err
	}

	out := wire.ToDelete(res.Responses[0].Delete, header(s.services, res.Revision))
	wire.RespondWithPairs(ctx, out, res.Responses[0])
	return out, nil
}

// Txn executes a transaction. A read-only transaction does not go through the log.
func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	res, err := s.txn(ctx, r)
	if err != nil {
		return nil, err
	}

	out := wire.ToTxn(&res, header(s.services, res.Revision))
	wire.RespondWithPairs(ctx, out, kv.OpResult{Txn: &res})
	return out, nil
}

func (s *kvServer) txn(ctx context.Context, r *pb.TxnRequest) (kv.Result, error) {
	t, err := fromTxn(r, s.limits.TxnOps)
	if err != nil {
		return kv.Result{}, err
	}
	if err := t.CheckWrites(ctx); err != nil {
		return kv.Result{}, err
	}

	if t.ReadOnly() {
		return s.read(ctx, t, serializable(r))
	}
	return s.write(ctx, r, t)
}

// Compact removes the history before a revision. If the request has physical set, Compact also waits until this member
// has deleted the compacted versions.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	if err := s.services.Serving(); err != nil {
		return nil, err
	}

	compaction := &command.Compaction{Revision: kv.Revision(r.GetRevision())}
	res, err := s.services.propose(ctx, command.Command{Compact: compaction})
	if err != nil {
		return nil, err
	}

	if r.GetPhysical() {
		if err := s.services.AwaitPurged(ctx); err != nil {
			return nil, err
		}
	}
	return &pb.CompactionResponse{Header: header(s.services, res.Revision)}, nil
}

// serializable reports whether all reads in a read-only transaction are serializable.
func serializable(r *pb.TxnRequest) bool {
	linearizable := func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() }
	return !slices.ContainsFunc(r.GetSuccess(), linearizable) && !slices.ContainsFunc(r.GetFailure(), linearizable)
}

func (s *kvServer) read(ctx context.Context, t command.Txn, serializable bool) (kv.Result, error) {
	if err := s.services.awaitReadable(ctx, serializable); err != nil {
		return kv.Result{}, err
	}
	return s.services.read(ctx, command.Command{Txn: t})
}

func (s *kvServer) write(ctx context.Context, r proto.Message, t command.Txn) (kv.Result, error) {
	if err := s.services.Serving(); err != nil {
		return kv.Result{}, err
	}
	if etcdLogBytes(r) > s.limits.RequestBytes {
		return kv.Result{}, rpctypes.ErrGRPCRequestTooLarge
	}
	return s.writeWithinBudget(ctx, t)
}

// etcdLogBytes returns the size that etcd compares with its request size limit. That is the size of the request as etcd
// encodes it in its log: with a tag, a length and the longest possible request ID.
func etcdLogBytes(r proto.Message) int {
	const id = 2 + 1 + 1 + 10 // the header's tag and length, and the ID's tag and value
	return id + 1 + protowire.SizeBytes(proto.Size(r))
}
