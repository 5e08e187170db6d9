package concurrency

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/watch"
)

const (
	// sessionTTL is the TTL of the lease for a request that names none, in seconds, as in etcd.
	sessionTTL = 60
	// waiterBytes is the memory of a call that waits in a queue or observes it: its deeper stack and its watch stream.
	waiterBytes = 32 << 10
	// waiterKeyCopies is how often such a call holds the queue's name: in both ends of the range, in its own key,
	// and in the keys of its predecessor and the holder.
	waiterKeyCopies = 5
	// withdrawTimeout bounds the deletion of the key of a call that has failed. It is etcd's default request timeout.
	withdrawTimeout = 7 * time.Second
)

// errTicketGone: the key of a waiting call was deleted, usually because its lease has ended.
var errTicketGone = errors.New("the key was deleted during the wait")

// queue is a lock or an election: the keys NAME/LEASE, with the lease's ID in hexadecimal, in the order of their
// creation. The first key holds the lock or leads. etcd's client libraries use the same keys, so their users and the
// users of the services exclude each other.
//
// A queue belongs to one call, whose memory it charges until close.
type queue struct {
	store       Store
	prefix, end []byte
	close       func()
}

// ticket is a key in a queue.
type ticket struct {
	key     []byte
	created kv.Revision
}

// openQueue returns the queue of a name, if the caller may read it. The caller must close it.
func openQueue(ctx context.Context, store Store, name []byte) (*queue, error) {
	if len(name) >= limit.KeyBytes {
		return nil, limit.ErrKeyBytes
	}

	q := &queue{
		store:  store,
		prefix: slices.Concat(name, []byte{'/'}),
		end:    slices.Concat(name, []byte{'/' + 1}),
	}
	if err := intercept.Authorize(ctx, store, q.permitsReading); err != nil {
		return nil, err
	}

	var err error
	q.close, err = grpclimit.Account(ctx).AwaitWatcherMemory(ctx, int64(waiterBytes+waiterKeyCopies*len(name)))
	return q, err
}

func (q *queue) permitsReading(r auth.Rights) error {
	return r.Check(auth.Read, auth.RangeOf(q.prefix, q.end))
}

func (q *queue) keyOf(lease int64) []byte { return fmt.Appendf(slices.Clip(q.prefix), "%x", lease) }

// leaseOrGrant returns the lease of a request. For 0 it grants one, as Store.Grant does.
func leaseOrGrant(ctx context.Context, store Store, lease int64, keyOf func(lease int64) []byte) (int64, error) {
	if lease != 0 {
		return lease, nil
	}
	return store.Grant(ctx, sessionTTL, keyOf)
}

// joined is the result of queue.join.
type joined struct {
	ticket
	header  *pb.ResponseHeader
	existed bool   // the lease had a key already
	value   []byte // of that key
}

// join appends the key of a lease to the queue. A key that exists already keeps its place and its value.
func (q *queue) join(ctx context.Context, lease int64, value []byte) (joined, error) {
	key := q.keyOf(lease)
	r, err := q.store.Txn(ctx, &pb.TxnRequest{
		Compare: ticket{key: key}.isCurrent(),
		Success: putOps(key, value, lease),
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	})
	if err != nil {
		return joined{}, err
	}

	own := joined{ticket: ticket{key, kv.Revision(r.GetHeader().GetRevision())}, header: r.GetHeader()}
	if r.GetSucceeded() {
		grpclimit.ResponseMemory(ctx).Release() // the call may now wait for long
	} else {
		existing := r.GetResponses()[0].GetResponseRange().GetKvs()[0]
		own.created = kv.Revision(existing.GetCreateRevision())
		own.existed = true
		own.value = existing.GetValue()
	}
	return own, nil
}

// isCurrent returns the condition that the key has the ticket's create revision; for 0, that it does not exist.
func (t ticket) isCurrent() []*pb.Compare {
	return []*pb.Compare{{
		Key:         t.key,
		Target:      pb.Compare_CREATE,
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: int64(t.created)},
	}}
}

func putOps(key, value []byte, lease int64) []*pb.RequestOp {
	put := &pb.PutRequest{Key: key, Value: value, Lease: lease}
	return []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}
}

// leave deletes the key of a ticket, unless it was created again or one of the conditions fails.
func leave(ctx context.Context, store Store, t ticket, conditions ...*pb.Compare) (*pb.TxnResponse, error) {
	remove := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: t.key}}
	return store.Txn(ctx, &pb.TxnRequest{
		Compare: append(t.isCurrent(), conditions...),
		Success: []*pb.RequestOp{{Request: remove}},
	})
}

// withdraw deletes the key of a call that has failed, also after the client has left. Otherwise the key would become
// the first one, and block the queue for as long as the client renews its lease.
//
// A key that is the first one already stays: another call with the same lease may have got the lock with it, such as a
// retry on another member. holder is the first key as far as it is known. Errors are dropped, because the client gets
// the error of its call, and the key ends with its lease at the latest.
func (q *queue) withdraw(ctx context.Context, own, holder ticket) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()

	for {
		if holder.key != nil {
			if r, err := leave(ctx, q.store, own, holder.isCurrent()...); err != nil || r.GetSucceeded() {
				return
			}
		}

		p, err := q.placeOf(ctx, own)
		if err != nil || p.isFirst() {
			return
		}
		holder = p.holder
	}
}

// awaitFirst waits until a key is the first of the queue, and returns the revision at which it has seen that. After an
// error it withdraws the key, unless that is gone (errTicketGone).
func (q *queue) awaitFirst(ctx context.Context, own joined) (kv.Revision, error) {
	for {
		p, err := q.placeOf(ctx, own.ticket)
		if errors.Is(err, errTicketGone) || (err == nil && p.isFirst()) {
			return p.revision, err
		}

		if err == nil { // each call waits only for its predecessor, so a release wakes one of them
			err = q.awaitDeletion(ctx, p.revision, p.previous.key, own.key)
		}
		if err == nil { // a member that lags may not know yet that the caller's lease has ended
			err = q.awaitCurrent(ctx)
		}
		if err != nil {
			q.withdraw(ctx, own.ticket, p.holder)
			return 0, err
		}
	}
}

// awaitCurrent is Store.AwaitReadable without the request timeout. If the call failed here, its key could not be
// withdrawn either, and would hold the lock without the client knowing.
func (q *queue) awaitCurrent(ctx context.Context) error {
	for {
		err := q.store.AwaitReadable(ctx)
		timedOut := errors.Is(err, outcome.ErrNoLeader) || errors.Is(err, outcome.ErrUnknown)
		if !timedOut {
			return err
		}
	}
}

// place is where a ticket is in the queue at a revision.
type place struct {
	// holder is the first of the keys before the ticket, and previous the last. Both are zero if there is none.
	holder, previous ticket
	revision         kv.Revision
}

func (p place) isFirst() bool { return p.holder.key == nil }

// placeOf returns the place of a ticket in the newest state. The error is errTicketGone if it has none.
func (q *queue) placeOf(ctx context.Context, own ticket) (place, error) {
	v := q.store.View()
	defer v.Close()

	p := place{revision: v.Revision()}
	exists := false
	err := q.eachTicket(ctx, v, func(key []byte, created kv.Revision) {
		exists = exists || (created == own.created && bytes.Equal(key, own.key))
		if created >= own.created {
			return
		}

		if p.isFirst() || created < p.holder.created {
			p.holder = ticket{append(p.holder.key[:0], key...), created}
		}
		if created > p.previous.created {
			p.previous = ticket{append(p.previous.key[:0], key...), created}
		}
	})
	if err == nil && !exists {
		err = errTicketGone
	}
	return p, err
}

// first passes the first key of the queue to f, with its value, unless the queue is empty. It returns the key, or nil,
// and the revision of that state. The value is charged until f returns.
func (q *queue) first(ctx context.Context, f func(*mvccpb.KeyValue, kv.Revision) error) ([]byte, kv.Revision, error) {
	v := q.store.View()
	defer v.Close()

	var oldest ticket
	err := q.eachTicket(ctx, v, func(key []byte, created kv.Revision) {
		if oldest.key == nil || created < oldest.created {
			oldest = ticket{append(oldest.key[:0], key...), created}
		}
	})
	if err != nil || oldest.key == nil {
		return nil, v.Revision(), err
	}

	err = q.store.ReadKey(ctx, v, oldest.key, func(first *mvccpb.KeyValue) error { return f(first, v.Revision()) })
	return oldest.key, v.Revision(), err
}

// eachTicket calls f for the keys of the queue, as kv.View.EachKey does. A sorted read would hold the whole queue in
// memory, in each of its calls.
func (q *queue) eachTicket(ctx context.Context, v *kv.View, f func(key []byte, created kv.Revision)) error {
	// The view may be newer than the first check.
	if err := intercept.Check(ctx, q.store.AuthState(), q.permitsReading); err != nil {
		return err
	}

	slot := grpclimit.Account(ctx).Slot(ctx)
	return slot.Run(func() error { return v.EachKey(ctx, q.prefix, q.end, kv.Budget{Step: slot.Step}, f) })
}

// awaitDeletion waits until one of the keys may have been deleted after a revision.
func (q *queue) awaitDeletion(ctx context.Context, after kv.Revision, keys ...[]byte) error {
	defer intercept.EndStage(ctx, intercept.StageQueue)

	var requests []watch.Request
	for _, key := range keys {
		requests = append(requests, watch.Request{Key: key, Start: after + 1, NoPut: true})
	}
	return q.store.Follow(ctx, requests, func(*mvccpb.Event) (bool, error) { return false, nil })
}
