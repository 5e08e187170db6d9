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
	// sessionTTL is the TTL, in seconds, of the lease that is granted if a request specifies no lease, as in etcd.
	sessionTTL = 60
	// waiterBytes is the memory for a call that waits in a queue or observes it. It covers the call's stack and its
	// watch stream.
	waiterBytes = 32 << 10
	// waiterKeyCopies is how many copies of the queue's name such a call holds: both ends of the key range, its own
	// key, its predecessor's key and the holder's key.
	waiterKeyCopies = 5
	// withdrawTimeout limits the time for deleting a failed call's key. It equals etcd's default request timeout.
	withdrawTimeout = 7 * time.Second
)

// errTicketGone means that a waiting call's key was deleted, usually because its lease ended.
var errTicketGone = errors.New("the key was deleted during the wait")

// queue represents a lock or an election. It consists of the keys NAME/LEASE, where LEASE is a lease ID in hexadecimal,
// ordered by create revision. The first key, called the holder, holds the lock or is the leader. etcd's client
// libraries use the same keys, so client-side locks and these services exclude each other.
//
// Each call has its own queue value, which keeps the call's memory charged until close is called.
type queue struct {
	store       Store
	prefix, end []byte
	close       func()
}

// ticket identifies an entry in a queue. It includes the create revision, because a key that is deleted and created
// again is a different entry.
type ticket struct {
	key     []byte
	created kv.Revision
}

// openQueue returns the queue with the given name, if the caller may read it. The caller must close the queue.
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

// leaseOrGrant returns lease, or grants a new lease with Store.Grant if lease is 0.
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
	existed bool   // the lease already had a key in the queue
	value   []byte // the value of that existing key
}

// join appends the lease's key to the queue. If the key already exists, it keeps its position and its value.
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
		grpclimit.ResponseMemory(ctx).Release() // the call may now wait for a long time
	} else {
		existing := r.GetResponses()[0].GetResponseRange().GetKvs()[0]
		own.created = kv.Revision(existing.GetCreateRevision())
		own.existed = true
		own.value = existing.GetValue()
	}
	return own, nil
}

// isCurrent returns a compare that succeeds if the key still has the ticket's create revision. If that revision is 0,
// the compare succeeds if the key does not exist.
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

// leave deletes the ticket's key, unless the key has been recreated or one of the additional conditions fails.
func leave(ctx context.Context, store Store, t ticket, conditions ...*pb.Compare) (*pb.TxnResponse, error) {
	remove := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: t.key}}
	return store.Txn(ctx, &pb.TxnRequest{
		Compare: append(t.isCurrent(), conditions...),
		Success: []*pb.RequestOp{{Request: remove}},
	})
}

// withdraw deletes the key of a failed call, even if the client has gone. Otherwise the key would eventually reach the
// front, and block the queue for as long as the client renews its lease.
//
// A key that is already at the front must stay, because another call with the same lease, such as a retry on another
// member, may have acquired the lock with it. To rule that out atomically, the deletion has the condition that an older
// key still exists. That key is holder, the last known first key, or the zero ticket if none is known.
//
// Errors are ignored, because the client gets the error of its own call, and the key is deleted with its lease at the
// latest.
func (q *queue) withdraw(ctx context.Context, own, holder ticket) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()

	// If the holder is unknown or has changed, find the current holder and try again.
	for {
		if holder.key != nil {
			if r, err := leave(ctx, q.store, own, holder.isCurrent()...); err != nil || r.GetSucceeded() {
				return
			}
		}

		p, err := q.positionOf(ctx, own)
		if err != nil || p.isFirst() {
			return
		}
		holder = p.holder
	}
}

// awaitFirst waits until own is the first key in the queue, and returns the revision at which it observed that. On
// error it withdraws the key, unless the key is already gone (errTicketGone).
func (q *queue) awaitFirst(ctx context.Context, own joined) (kv.Revision, error) {
	for {
		p, err := q.positionOf(ctx, own.ticket)
		if errors.Is(err, errTicketGone) || (err == nil && p.isFirst()) {
			return p.revision, err
		}

		if err == nil { // wait only for the predecessor, so that a release wakes a single call
			err = q.awaitDeletion(ctx, p.revision, p.previous.key, own.key)
		}
		if err == nil { // a lagging member may not know yet that the caller's lease has ended
			err = q.awaitCurrent(ctx)
		}
		if err != nil {
			q.withdraw(ctx, own.ticket, p.holder)
			return 0, err
		}
	}
}

// awaitCurrent waits for a read barrier, so that the next view of the queue is up to date. Unlike Store.AwaitReadable,
// it keeps waiting while there is no leader. Failing the call would be worse: its key could not be withdrawn without a
// leader, and would later hold the lock without the client knowing.
func (q *queue) awaitCurrent(ctx context.Context) error {
	for {
		err := q.store.AwaitReadable(ctx)
		timedOut := errors.Is(err, outcome.ErrNoLeader) || errors.Is(err, outcome.ErrUnknown)
		if !timedOut {
			return err
		}
	}
}

// position describes where a ticket is in the queue at some revision.
type position struct {
	// holder is the first key in the queue, and previous is the key immediately before the ticket. Both are zero if the
	// ticket itself is first.
	holder, previous ticket
	revision         kv.Revision
}

func (p position) isFirst() bool { return p.holder.key == nil }

// positionOf returns the ticket's position in the current state, or errTicketGone if the ticket is not in the queue.
func (q *queue) positionOf(ctx context.Context, own ticket) (position, error) {
	v := q.store.View()
	defer v.Close()

	// The keys arrive in key order, not in queue order. Among those that are older than own, find the oldest and the
	// newest.
	p := position{revision: v.Revision()}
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

// first calls f with the queue's first key and its value, unless the queue is empty. It returns that key, or nil, and
// the revision at which it read the queue. The value's memory is charged until f returns.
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

// eachTicket calls f for each key in the queue, using kv.View.EachKey. It does not sort by create revision, because
// every waiting call would then hold the whole queue in memory.
func (q *queue) eachTicket(ctx context.Context, v *kv.View, f func(key []byte, created kv.Revision)) error {
	// Check the permissions again, because the view may be newer than the check in openQueue.
	if err := intercept.Check(ctx, q.store.AuthState(), q.permitsReading); err != nil {
		return err
	}

	slot := grpclimit.Account(ctx).Slot(ctx)
	return slot.Run(func() error { return v.EachKey(ctx, q.prefix, q.end, kv.Budget{Step: slot.Step}, f) })
}

// awaitDeletion waits until one of the keys is deleted after the given revision. It may also return spuriously.
func (q *queue) awaitDeletion(ctx context.Context, after kv.Revision, keys ...[]byte) error {
	defer intercept.EndStage(ctx, intercept.StageQueue)

	var requests []watch.Request
	for _, key := range keys {
		requests = append(requests, watch.Request{Key: key, Start: after + 1, NoPut: true})
	}
	return q.store.Follow(ctx, requests, func(*mvccpb.Event) (bool, error) { return false, nil })
}
