package concurrency

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

// Store is what locks and elections need of a member. It acts for the caller of ctx, and charges that caller's memory.
type Store interface {
	intercept.Users

	// Txn and DeleteRange are the handlers of the KV service.
	Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error)
	DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
	// Grant grants a lease for ttl seconds, if the caller may write the key that keyOf returns for the lease.
	Grant(ctx context.Context, ttl int64, keyOf func(lease int64) []byte) (int64, error)

	// AwaitReadable returns once a read of the next View is linearizable.
	AwaitReadable(ctx context.Context) error
	// View opens a snapshot of this member's current state. It checks no permission, and must be closed.
	View() *kv.View
	// ReadKey passes a key that exists in the view to f. Its value is charged until f returns.
	ReadKey(ctx context.Context, v *kv.View, key []byte, f func(*mvccpb.KeyValue) error) error
	// Follow passes the events of new watchers to f, until f returns false or an error. It also returns nil if events
	// are compacted, or too large for the hub: the queue must then be read again.
	Follow(ctx context.Context, requests []watch.Request, f func(*mvccpb.Event) (more bool, _ error)) error

	// Header returns this member's response header with the given revision.
	Header(revision kv.Revision) *pb.ResponseHeader
}

// Register adds the Lock and Election services to a grpclimit.Server.
func Register(s grpc.ServiceRegistrar, store Store) {
	v3lockpb.RegisterLockServer(s, &lockServer{store: store})
	v3electionpb.RegisterElectionServer(s, &electionServer{store: store})
}
