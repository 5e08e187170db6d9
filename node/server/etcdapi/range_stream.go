package etcdapi

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/etcdapi/wire"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// streamChunk is the size of a RangeStream chunk in bytes. A chunk is larger only if a single value is. Each stream
// holds one chunk in memory.
const streamChunk = 256 << 10

// RangeStream returns a range in chunks, which all come from the same snapshot. A compaction interrupts the stream only
// if the member is low on disk space.
func (s *kvServer) RangeStream(r *pb.RangeRequest, out pb.KV_RangeStreamServer) error {
	q, err := fromStreamedRange(r)
	if err != nil {
		return err
	}

	ctx := out.Context()
	if err := s.services.awaitReadable(ctx, r.GetSerializable()); err != nil {
		return err
	}
	permits := func(r auth.Rights) error {
		return s.services.Authorize(r, command.Command{Txn: command.Txn{Success: []command.Op{{Range: q}}}})
	}
	if err := s.services.authorize(ctx, permits); err != nil {
		return err
	}

	defer s.services.limitView(ctx)()
	v := s.services.View()
	defer v.Close()
	return streamWithinBudget(ctx, v, q, min(s.limits.RequestBytes, streamChunk), func(c kv.Chunk) error {
		// Check the permissions again, because the view may be newer than the first check.
		if err := intercept.Check(ctx, s.services.AuthState(), permits); err != nil {
			return err
		}

		part := &pb.RangeResponse{}
		if c.Last {
			part.Header = header(s.services, v.Revision())
			part.Count = c.Count
			part.More = c.More
		}
		return grpclimit.Send(out, wire.NewStreamResponse(part, c.KVs))
	})
}

// viewGrace is how long a client's open view may prevent the member from freeing disk space that it needs.
const viewGrace = 5 * time.Second

// limitView must be called before opening a view that stays open while the client reads a stream. Such a view keeps
// compacted versions on disk, so a very slow client could keep a full disk full. limitView therefore ends the stream if
// the disk is low on space and versions have been purged since the call. Call stop after closing the view.
func (s *Services) limitView(ctx context.Context) (stop func()) {
	before, _ := s.Purges()
	ctx, stop = context.WithCancel(ctx)

	go func() {
		for wait.Sleep(ctx, viewGrace) == nil {
			if count, lowOnSpace := s.Purges(); lowOnSpace && count != before {
				grpclimit.EndStream(ctx, errors.New("the disk is low on space, and the stream keeps compacted history"))
			}
		}
	}()
	return stop
}

// fromStreamedRange is like fromRange, but rejects the options that RangeStream does not support, with the same
// messages as etcd.
func fromStreamedRange(r *pb.RangeRequest) (*command.RangeRequest, error) {
	q, err := fromRange(r)
	if err != nil {
		return nil, err
	}

	if q.Order != command.SortNone || q.Target != command.SortByKey {
		return nil, status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	}
	if q.MinMod != 0 || q.MaxMod != 0 || q.MinCreate != 0 || q.MaxCreate != 0 {
		return nil, status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	return q, nil
}
