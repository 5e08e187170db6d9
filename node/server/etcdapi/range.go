package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// streamChunk is the size of RangeStream's chunks, in bytes; only a larger value exceeds it. Each stream holds one
// chunk in memory.
const streamChunk = 256 << 10

// RangeStream returns a range in chunks, all from the same snapshot: a compaction cannot interrupt it.
func (s *kvServer) RangeStream(r *pb.RangeRequest, out pb.KV_RangeStreamServer) error {
	q, err := fromRange(r)
	switch {
	case err != nil:
		return err
	case q.Order != kv.SortNone || q.Target != kv.SortByKey: // not in key order; the messages are etcd's
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case q.MinMod != 0 || q.MaxMod != 0 || q.MinCreate != 0 || q.MaxCreate != 0:
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}

	if err := s.b.awaitReadable(out.Context(), r.GetSerializable()); err != nil {
		return err
	}

	permits := func(r auth.Rights) error {
		return s.b.Authorize(r, kv.Command{Txn: kv.Txn{Success: []kv.Op{{Range: q}}}})
	}
	if err := s.b.authorize(out.Context(), permits); err != nil {
		return err
	}

	account, reserved := s.memory.Account(out.Context()), int64(0)
	defer func() { account.Release(reserved) }()

	timeout := admission.WaitTimeout
	room := func(bytes int) error { // releases the previous chunk's memory before it waits for more
		account.Release(reserved)
		reserved = 0
		err := account.Await(out.Context(), int64(bytes), timeout)
		if err == nil {
			reserved = int64(bytes)
		}
		return err
	}

	v := s.b.View()
	defer v.Close()

	return v.Stream(q, min(s.limits.RequestBytes, streamChunk), room, func(c kv.Chunk) error {
		// The view may be newer than the first check.
		if err := check(out.Context(), s.b.AuthState(), permits); err != nil {
			return err
		}

		timeout = grpclimit.StreamReadTimeout // the client has read a part of the response
		part := &pb.RangeResponse{Kvs: toKeyValues(c.KVs)}
		if c.Last {
			part.Header = header(s.b, v.Revision())
			part.Count = c.Count
			part.More = c.More
		}

		return out.Send(&pb.RangeStreamResponse{RangeResponse: part})
	})
}

// Compact removes the history before a revision. If physical, it waits until this member has deleted the compacted
// versions.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	if err := s.b.Serving(); err != nil {
		return nil, err
	}
	res, err := s.b.propose(ctx, kv.Command{Compact: &kv.Compaction{Revision: kv.Revision(r.GetRevision())}}, nil)
	if err == nil && r.GetPhysical() {
		err = s.b.AwaitPurged(ctx)
	}
	return &pb.CompactionResponse{Header: header(s.b, res.Revision)}, err
}
