package concurrency

import (
	"bytes"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

// electionServer implements etcd's Election service. An election is a queue of keys under a common prefix. Each
// candidate has one key, which is attached to its lease, and the candidate with the oldest key is the leader. A ticket
// identifies a candidate by its key and that key's create revision.
type electionServer struct {
	v3electionpb.UnimplementedElectionServer
	store Store
}

// Campaign blocks until the candidate is elected. As in etcd, the response header has the revision at which the
// candidate joined the election.
func (s *electionServer) Campaign(
	ctx context.Context,
	r *v3electionpb.CampaignRequest,
) (*v3electionpb.CampaignResponse, error) {
	out, err := s.campaign(ctx, r)
	return out, toQueueError(err)
}

func (s *electionServer) campaign(
	ctx context.Context,
	r *v3electionpb.CampaignRequest,
) (*v3electionpb.CampaignResponse, error) {
	q, err := openQueue(ctx, s.store, r.GetName())
	if err != nil {
		return nil, err
	}
	defer q.close()

	lease, err := leaseOrGrant(ctx, q.store, r.GetLease(), q.keyOf)
	if err != nil {
		return nil, err
	}
	own, err := q.join(ctx, lease, r.GetValue())
	if err != nil {
		return nil, err
	}

	// A candidate that campaigns again keeps its place in the queue, but its value must be updated.
	if own.existed && !bytes.Equal(own.value, r.GetValue()) {
		_, err := s.proclaim(ctx, own.ticket, lease, r.GetValue())
		if errors.Is(err, kv.ErrLeaseNotFound) {
			// The key has outlived its lease, because a Proclaim or Put detached it from the lease. The candidate is
			// about to be told that its session has ended, so its key would block the election forever. As in etcd,
			// resign on the candidate's behalf.
			if _, err := leave(ctx, q.store, own.ticket); err != nil {
				return nil, err
			}
		}
		if err != nil {
			return nil, err
		}
	}

	_, err = q.awaitFirst(ctx, own)
	if errors.Is(err, errTicketGone) {
		return nil, errNotElected
	}
	if err != nil {
		return nil, err
	}

	leader := &v3electionpb.LeaderKey{Name: r.GetName(), Key: own.key, Rev: int64(own.created), Lease: lease}
	return &v3electionpb.CampaignResponse{Header: own.header, Leader: leader}, nil
}

func ticketOf(leader *v3electionpb.LeaderKey) ticket {
	return ticket{leader.GetKey(), kv.Revision(leader.GetRev())}
}

// Proclaim changes the value of the leader's key.
func (s *electionServer) Proclaim(
	ctx context.Context,
	r *v3electionpb.ProclaimRequest,
) (*v3electionpb.ProclaimResponse, error) {
	if r.GetLeader() == nil {
		return nil, errNoLeaderKey
	}

	own := ticketOf(r.GetLeader())
	lease, err := leaseOrGrant(ctx, s.store, r.GetLeader().GetLease(), func(int64) []byte { return own.key })
	if err != nil {
		return nil, toQueueError(err)
	}

	h, err := s.proclaim(ctx, own, lease, r.GetValue())
	return &v3electionpb.ProclaimResponse{Header: h}, toQueueError(err)
}

func (s *electionServer) proclaim(
	ctx context.Context,
	t ticket,
	lease int64,
	value []byte,
) (*pb.ResponseHeader, error) {
	r, err := s.store.Txn(ctx, &pb.TxnRequest{Compare: t.isCurrent(), Success: putOps(t.key, value, lease)})
	if err == nil && !r.GetSucceeded() {
		return nil, errNotElected
	}
	return r.GetHeader(), err
}

// Resign deletes the leader's key. It also succeeds if that leadership has already ended.
func (s *electionServer) Resign(
	ctx context.Context,
	r *v3electionpb.ResignRequest,
) (*v3electionpb.ResignResponse, error) {
	if r.GetLeader() == nil {
		return nil, errNoLeaderKey
	}

	left, err := leave(ctx, s.store, ticketOf(r.GetLeader()))
	return &v3electionpb.ResignResponse{Header: left.GetHeader()}, toQueueError(err)
}

// Leader returns the current leader's key and value. The read is linearizable.
func (s *electionServer) Leader(
	ctx context.Context,
	r *v3electionpb.LeaderRequest,
) (out *v3electionpb.LeaderResponse, err error) {
	q, err := openQueue(ctx, s.store, r.GetName())
	if err != nil {
		return nil, err
	}
	defer q.close()

	if err := q.store.AwaitReadable(ctx); err != nil {
		return nil, err
	}

	key, _, err := q.first(ctx, func(leader *mvccpb.KeyValue, revision kv.Revision) error {
		out = s.leaderResponse(leader, revision)
		return grpclimit.ResponseMemory(ctx).Await(ctx, len(leader.Key)+len(leader.Value))
	})
	if err == nil && key == nil {
		err = errNoElectedLeader
	}
	return out, err
}

func (s *electionServer) leaderResponse(leader *mvccpb.KeyValue, revision kv.Revision) *v3electionpb.LeaderResponse {
	return &v3electionpb.LeaderResponse{Header: s.store.Header(revision), Kv: leader}
}

// Observe sends the current leader, and then each new leader and each new value. As in etcd, it sends nothing while
// there is no leader, and it skips a leader that has already resigned by the time Observe notices that the previous
// leader is gone.
func (s *electionServer) Observe(r *v3electionpb.LeaderRequest, stream v3electionpb.Election_ObserveServer) error {
	ctx := stream.Context()
	q, err := openQueue(ctx, s.store, r.GetName())
	if err != nil {
		return err
	}
	defer q.close()

	if err := q.store.AwaitReadable(ctx); err != nil {
		return err
	}

	send := func(leader *mvccpb.KeyValue, revision kv.Revision) error {
		return stream.Send(s.leaderResponse(leader, revision))
	}
	for {
		if err := observeLeader(ctx, q, send); err != nil {
			return err
		}
	}
}

// observeLeader waits until there is a leader, and sends each of that leader's values. It returns when the leader's key
// is deleted, or when events were missed and the queue must be read again.
func observeLeader(ctx context.Context, q *queue, send func(*mvccpb.KeyValue, kv.Revision) error) error {
	// If there is a leader, q.first sends it.
	key, revision, err := q.first(ctx, send)
	if err != nil {
		return err
	}

	// There is no leader, so the next key that is put becomes the leader. Follow stops when its callback returns false.
	// It also returns nil if it has missed events, in which case key stays nil.
	if key == nil {
		anyPut := watch.Request{Key: q.prefix, End: q.end, Start: revision + 1, NoDelete: true}
		err := q.store.Follow(ctx, []watch.Request{anyPut}, func(e *mvccpb.Event) (bool, error) {
			key, revision = bytes.Clone(e.Kv.Key), kv.Revision(e.Kv.ModRevision)
			return false, send(e.Kv, revision)
		})
		if err != nil || key == nil {
			return err
		}
	}

	return q.store.Follow(ctx, []watch.Request{{Key: key, Start: revision + 1}}, func(e *mvccpb.Event) (bool, error) {
		if e.Type == mvccpb.Event_DELETE {
			return false, nil
		}
		return true, send(e.Kv, kv.Revision(e.Kv.ModRevision))
	})
}
