package concurrency

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// lockServer implements etcd's Lock service. A lock is a queue of keys (see the package doc), and the lease with the
// oldest key holds the lock.
type lockServer struct {
	v3lockpb.UnimplementedLockServer
	store Store
}

// Lock blocks until the request's lease holds the lock. It returns immediately if the lease already holds it.
func (s *lockServer) Lock(ctx context.Context, r *v3lockpb.LockRequest) (*v3lockpb.LockResponse, error) {
	out, err := s.lock(ctx, r)
	return out, toQueueError(err)
}

func (s *lockServer) lock(ctx context.Context, r *v3lockpb.LockRequest) (*v3lockpb.LockResponse, error) {
	q, err := openQueue(ctx, s.store, r.GetName())
	if err != nil {
		return nil, err
	}
	defer q.close()

	lease, err := leaseOrGrant(ctx, q.store, r.GetLease(), q.keyOf)
	if err != nil {
		return nil, err
	}
	own, err := q.join(ctx, lease, nil)
	if err != nil {
		return nil, err
	}

	revision, err := q.awaitFirst(ctx, own)
	if errors.Is(err, errTicketGone) {
		return nil, errSessionExpired
	}
	if err != nil {
		return nil, err
	}
	return &v3lockpb.LockResponse{Header: s.store.Header(revision), Key: own.key}, nil
}

// Unlock releases a lock by deleting its key. As in etcd, it deletes any key that the caller may write.
func (s *lockServer) Unlock(ctx context.Context, r *v3lockpb.UnlockRequest) (*v3lockpb.UnlockResponse, error) {
	deleted, err := s.store.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: r.GetKey()})
	return &v3lockpb.UnlockResponse{Header: deleted.GetHeader()}, toQueueError(err)
}
