package revert

import (
	"context"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// This file reads a cluster's history with a watch that starts at a past revision.

// progressRequestInterval matches the interval at which etcd syncs watchers that are behind.
const progressRequestInterval = 100 * time.Millisecond

// eachEvent visits the events of the keys, from revision first through s.revision. If that history is compacted, it
// calls restart, and begins again after the compaction. It returns the revision at which it has last begun.
func (s *store) eachEvent(
	ctx context.Context, keys keyRange, first int64, restart func(), visit func(*mvccpb.Event),
) (int64, error) {
	for first <= s.revision {
		compacted, err := s.watchEvents(ctx, keys, first, visit)
		if err != nil {
			return 0, fmt.Errorf("read the history of %s: %w", s.name, withRemedy(err))
		}
		if compacted == 0 {
			break
		}

		// Skip the change at the compaction revision too, because undoing it requires the state before it.
		first = compacted + 1
		restart()
	}
	return first, nil
}

// watchEvents is one attempt of eachEvent. If first has been compacted, it returns the compaction revision.
func (s *store) watchEvents(
	ctx context.Context, keys keyRange, first int64, visit func(*mvccpb.Event),
) (compacted int64, err error) {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()

	// Use the gRPC stream directly. etcd's client would reassemble all fragments of a revision in memory, and a
	// revision may have millions of events.
	stream, err := s.watch.Watch(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return 0, err
	}
	create := &pb.WatchCreateRequest{
		Key:           []byte(keys.start),
		RangeEnd:      []byte(keys.end),
		StartRevision: first,
		Fragment:      true,
	}
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
	_ = stream.Send(request) // if this fails, Recv returns the cause

	for {
		r, err := stream.Recv()
		switch {
		case err != nil:
			return 0, err
		case r.CompactRevision > 0:
			return r.CompactRevision, nil
		case r.Canceled:
			return 0, fmt.Errorf("the watch was canceled: %s", r.CancelReason)
		case r.Created:
			go requestProgress(ctx, stream)
		// A response without events is a progress notification. This one shows that the history is complete.
		case len(r.Events) == 0 && r.GetHeader().GetRevision() >= s.revision:
			return 0, nil
		}

		for _, e := range r.Events {
			if e.Kv.ModRevision > s.revision {
				return 0, nil
			}
			visit(e)
		}
	}
}

// requestProgress requests a progress notification, which is the only way to learn that an idle prefix has no more
// history. It repeats the request, because etcd ignores it while the watcher is catching up.
func requestProgress(ctx context.Context, stream pb.Watch_WatchClient) {
	progress := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
	for stream.Send(&pb.WatchRequest{RequestUnion: progress}) == nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(progressRequestInterval):
		}
	}
}
