package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/etcdapi/wire"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

// smallValueBytes is the memory that is initially reserved for reading the first key of a lock or election. A larger
// value is measured before it is read.
const smallValueBytes = 4 << 10

// queueStore implements concurrency.Store, through which the Lock and Election services access keys, leases and
// watches. A lock or election is a queue of keys under one prefix, in which the oldest key is the holder or leader.
type queueStore struct {
	*kvServer
	intercept.Users
}

func (s queueStore) Header(revision kv.Revision) *pb.ResponseHeader {
	return header(s.services, revision)
}

// Txn is like the KV service's handler. However, its result is not the response of the RPC, and contains the pairs.
func (s queueStore) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	res, err := s.txn(ctx, r)
	if err != nil {
		return nil, err
	}

	out := wire.ToTxn(&res, s.Header(res.Revision))
	result := kv.OpResult{Txn: &res}
	if !wire.HasPairs(result) {
		return out, nil
	}

	encoded, err := wire.NewResponse(out, result).Encode()
	if err != nil {
		return nil, err
	}
	return out, proto.Unmarshal(encoded.Materialize(), out)
}

// AwaitReadable waits for a read barrier, so that reading the next View is linearizable.
func (s queueStore) AwaitReadable(ctx context.Context) error {
	return s.services.awaitReadable(ctx, linearizableRead)
}

func (s queueStore) View() *kv.View { return s.services.View() }

// Grant grants a lease of ttl seconds and returns its ID, if the caller may write the key that keyOf returns for that
// ID.
func (s queueStore) Grant(ctx context.Context, ttl int64, keyOf func(lease int64) []byte) (int64, error) {
	if err := s.services.Serving(); err != nil {
		return 0, err
	}

	lease := newLeaseID()
	permits := func(r auth.Rights) error { return r.Check(auth.Write, auth.RangeOf(keyOf(lease), nil)) }
	if err := s.services.authorize(ctx, permits); err != nil {
		return 0, err
	}

	_, err := s.services.propose(ctx, s.limits.grant(&kv.Lease{ID: lease, TTL: ttl}))
	return lease, err
}

// ReadKey calls f with the given key, which must exist in the view. The value's memory is charged until f returns.
func (s queueStore) ReadKey(ctx context.Context, v *kv.View, key []byte, f func(*mvccpb.KeyValue) error) error {
	return streamWithinBudget(ctx, v, &command.RangeRequest{Key: key}, smallValueBytes, func(c kv.Chunk) error {
		return f(wire.ToKeyValue(&c.KVs[0]))
	})
}

// Follow creates watchers and passes their events to f, until f returns false or an error. It also returns nil if
// events were compacted or are too large to queue. The caller must then read the queue's keys again.
func (s queueStore) Follow(ctx context.Context, requests []watch.Request, f func(*mvccpb.Event) (bool, error)) error {
	w := watchers{Stream: s.services.Watch.Stream(), services: &s.services, account: grpclimit.Account(ctx)}
	defer w.Close()

	for _, r := range requests {
		r.Authorize = s.services.watchAuthorizer(intercept.CallerOf(ctx))
		r.Fragment = true // with fragments, no revision is too large to deliver
		if err := w.add(ctx, r); err != nil {
			return err
		}
	}

	for {
		r, err := w.Next(ctx)
		s.services.extendToken(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		// Events were missed. r.Err is nil unless the watcher has failed.
		case r.Canceled, r.Large != nil:
			return r.Err
		}

		for _, e := range r.Events {
			if more, err := f(wire.ToEvent(&e.Event)); !more || err != nil {
				return err
			}
		}
	}
}
