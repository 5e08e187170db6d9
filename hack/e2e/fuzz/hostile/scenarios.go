package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/hack/e2e/lib/members"
)

// The time limits of a scenario's stages: one that prepares, and one that attacks.
const (
	prepareFor = 5 * time.Second
	attackFor  = 3 * time.Second
)

// scenarios returns the attacks that random requests would rarely amount to.
func scenarios() []card {
	return []card{
		{"racing scans", draw.racingScans},
		{"long keys", draw.longKeys},
		{"large responses", draw.largeResponses},
		{"keys of a lease", draw.keysOfLease},
		{"many leases", draw.manyLeases},
		{"mass removal", draw.massRemoval},
		{"watch fan-out", draw.watchFanOut},
		{"long history", draw.longHistory},
		{"held connections", draw.heldConnections},
		{"wrong passwords", draw.wrongPasswords},
		{"lease theft", draw.leaseTheft},
		{"long queue", draw.longQueue},
		{"many observers", draw.manyObservers},
		{"compressed requests", draw.compressedRequests},
		{"WebSockets", draw.webSockets},
		{"raw connections", draw.rawConnections},
		{"raw frames", draw.rawFrames},
		{rejectedCallsName, draw.rejectedCalls},
		{"growing HTTP requests", draw.growingRequests},
		{"forged tokens", draw.forgedTokens},
		{"nested requests", draw.nestedRequests},
		{"lists in headers", draw.listsInHeaders},
	}
}

// same returns a volley that repeats one request.
func (d draw) same(caller user, path string, request proto.Message) *volley {
	return d.volley(caller, path, func(draw, int) proto.Message { return request })
}

// each returns a volley with a request of its own for each call.
func (d draw) each(caller user, path string, request func(d draw, n int) proto.Message) *volley {
	v := d.volley(caller, path, request)
	v.distinct = true
	return v
}

// times sets the number of calls, and how many of them are open at a time.
func (v *volley) times(calls, parallel int) *volley {
	v.calls, v.parallel = calls, parallel
	return v
}

// freshFolder returns a prefix of the writer that has no keys.
func (d draw) freshFolder() string { return fmt.Sprintf("%s%x/", writer.prefix(), 16+d.IntN(4080)) }

// racingScans fills an empty prefix, and scans it many times in a transaction that is sent at the same moment. A check
// before the proposal finds the prefix empty.
func (d draw) racingScans() attack {
	folder := d.freshFolder()
	puts := tree(pick(d, []int{37, 37, 37}, []int{20, 20, 20}, []int{60, 60}), func(n int) *pb.RequestOp {
		return putOp(&pb.PutRequest{Key: numbered(folder, n)})
	})

	key, end := span(folder)
	compares := &pb.TxnRequest{}
	for range 40 {
		compares.Compare = append(compares.Compare, everyKeyMatches(folder))
	}
	leaf := pick(d,
		txnOp(compares),
		txnOp(compares),
		rangeOp(&pb.RangeRequest{Key: key, RangeEnd: end, MinModRevision: 1 << 60}),
		rangeOp(&pb.RangeRequest{Key: key, RangeEnd: end, Limit: 1, SortTarget: pb.RangeRequest_MOD}))

	scans := tree([]int{25, 25}, func(int) *pb.RequestOp { return leaf })
	scans.Success = append(scans.Success, putOp(&pb.PutRequest{Key: []byte(writer.prefix() + "mark")}))

	return inOrder(during(attackFor,
		d.same(writer, pb.KV_Txn_FullMethodName, puts),
		d.same(writer, pb.KV_Txn_FullMethodName, scans).times(6, 2)))
}

// longKeys puts keys that differ only at their end, so that the store cannot shorten them in its indexes.
func (d draw) longKeys() attack {
	var actions []action
	for _, size := range []int{hugeBytes, pick(d, 1000, 4000, 8000, 16_000, 32_000, 64_000)} {
		prefix := writer.prefix() + "long/" + string(d.bytes(size))
		actions = append(actions, d.each(writer, pb.KV_Put_FullMethodName, func(_ draw, n int) proto.Message {
			return &pb.PutRequest{Key: numbered(prefix, n)}
		}).times(max(420, 20<<20/size), 8))
	}
	return inOrder(during(2*attackFor, actions...))
}

// largeResponses asks for all stored values many times, and may not read them.
func (d draw) largeResponses() attack {
	key, end := span(pick(d, largePrefix, storedPrefix))
	read := &pb.RangeRequest{Key: key, RangeEnd: end, SortTarget: pb.RangeRequest_SortTarget(pick(d, 0, 0, 4))}
	reads := tree([]int{pick(d, 2, 10, 100)}, func(int) *pb.RequestOp { return rangeOp(read) })
	member := d.IntN(members.Size)

	var actions []action
	for _, v := range []*volley{
		d.same(reader, pb.KV_Range_FullMethodName, read),
		d.same(owner, pb.KV_RangeStream_FullMethodName, &pb.RangeRequest{Key: key, RangeEnd: end}),
		d.same(owner, pb.KV_Txn_FullMethodName, reads),
	} {
		v.member = member
		v.connections = pick(d, 1, 20)
		v.manner = pick(d, patient, deaf, frozen)
		if len(v.method.routes) > 0 && d.oneIn(3) {
			v.protocol, v.route = json2, v.method.routes[0]
		}
		actions = append(actions, v.times(400, 200))
	}
	return inOrder(during(attackFor, actions...))
}

// keysOfLease makes calls whose permissions depend on all keys of a large lease, as a user who has them and one who
// does not.
func (d draw) keysOfLease() attack {
	list := &pb.LeaseTimeToLiveRequest{ID: storedLease, Keys: true}
	caller := pick(d, writer, owner)
	put := &pb.PutRequest{Key: []byte(caller.prefix() + "k"), Lease: storedLease}
	related := pick(d,
		d.same(reader, pb.Lease_LeaseTimeToLive_FullMethodName, list),
		d.same(reader, pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}),
		d.same(caller, pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: storedLease}),
		d.same(caller, pb.KV_Put_FullMethodName, put),
		d.same(writer, pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: storedLease}))

	denied := d.same(writer, pb.Lease_LeaseTimeToLive_FullMethodName, list).times(3000, 1500)
	denied.connections = 4
	return inOrder(during(attackFor, denied), during(attackFor, related.times(3000, 1500)))
}

// manyLeases grants leases as fast as it can. They expire together, or stay.
func (d draw) manyLeases() attack {
	grant := &pb.LeaseGrantRequest{TTL: pick[int64](d, 5, 86_400, 86_400)}
	v := d.same(pick(d, reader, writer), pb.Lease_LeaseGrant_FullMethodName, grant).times(1_000_000, 500)
	return inOrder(during(2*attackFor, v))
}

// massRemoval removes many keys in one revision, while watchers ask for their values.
func (d draw) massRemoval() attack {
	folder := d.freshFolder()
	key, end := span(folder)
	lease := 1<<32 + d.Int64N(1<<32)

	// Each transaction has 3,600 small values, or one large one.
	shape, size := []int{60, 60}, 0
	if d.oneIn(3) {
		shape, size = []int{1}, hugeBytes
	}
	keysLease := pick(d, 0, lease)
	puts := d.each(writer, pb.KV_Txn_FullMethodName, func(d draw, call int) proto.Message {
		return tree(shape, func(n int) *pb.RequestOp {
			return putOp(&pb.PutRequest{Key: numbered(folder, call<<12+n), Value: d.bytes(size), Lease: keysLease})
		})
	})

	remove := &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: d.oneIn(2)}
	watch := createWatch(&pb.WatchCreateRequest{Key: key, RangeEnd: end, PrevKv: true, Fragment: d.oneIn(2)})
	count := pick(d, 10, 500)
	watchers := d.same(reader, pb.Watch_Watch_FullMethodName, watch).times(count, count)
	watchers.manner = pick(d, patient, deaf)

	grant := d.same(writer, pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{ID: lease, TTL: 600})
	revocation := d.same(writer, pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: lease})
	deletion := d.same(writer, pb.KV_DeleteRange_FullMethodName, remove)
	return inOrder(
		during(prepareFor, grant),
		during(prepareFor, puts.times(pick(d, 10, 40), 2)),
		during(attackFor, watchers, delayed{revocation}, delayed{deletion}))
}

// watchFanOut writes keys that thousands of watchers receive.
func (d draw) watchFanOut() attack {
	folder := d.freshFolder()
	key, end := span(folder)

	watch := createWatch(&pb.WatchCreateRequest{Key: key, RangeEnd: end, PrevKv: true})
	streams := pick(d, 1, 50, 2000)
	watchers := d.same(reader, pb.Watch_Watch_FullMethodName, watch).times(streams, streams)
	watchers.messages = pick(d, 2000, 100_000) / streams
	watchers.manner = pick(d, patient, patient, deaf, frozen)

	size := pick(d, 10, 10_000, hugeBytes)
	puts := d.same(writer, pb.KV_Put_FullMethodName, &pb.PutRequest{Key: key, Value: d.bytes(size)})
	return inOrder(during(attackFor, watchers, delayed{puts.times(min(2000, 20<<20/size), 8)}))
}

// longHistory writes a few keys very often, and then reads and watches from before that.
func (d draw) longHistory() attack {
	folder := d.freshFolder()
	key, end := span(folder)
	puts := tree([]int{pick(d, 1, 100)}, func(n int) *pb.RequestOp {
		return putOp(&pb.PutRequest{Key: numbered(folder, n)})
	})

	read := &pb.RangeRequest{Key: []byte("/"), RangeEnd: []byte("0"), Revision: d.revision, Limit: 1}
	watch := &pb.WatchCreateRequest{Key: key, RangeEnd: pick(d, nil, end), StartRevision: d.revision}
	watchers := d.same(reader, pb.Watch_Watch_FullMethodName, createWatch(watch)).times(20, 20)
	watchers.messages = 100

	return inOrder(
		during(attackFor, d.same(writer, pb.KV_Txn_FullMethodName, puts).times(2000, 64)),
		during(attackFor, d.same(reader, pb.KV_Range_FullMethodName, read).times(2000, 200), watchers))
}

// heldConnections opens as many connections as a member takes, and keeps a stream open on each.
func (d draw) heldConnections() attack {
	key, end := span(writer.prefix() + "quiet")
	watch := createWatch(&pb.WatchCreateRequest{Key: key, RangeEnd: end})

	caller := pick(d, unknownUser, unknownUser, reader, writer)
	v := d.same(caller, pb.Watch_Watch_FullMethodName, watch).times(3000, 3000)
	v.connections = 3000
	v.protocol, v.route = pick(d, plainGRPC, plainGRPC, json1), "/v3/watch"
	return inOrder(during(stallLimit+attackFor, v))
}

func (d draw) wrongPasswords() attack {
	name := string(pick(d, good, good, root, unknownUser))
	v := d.each(unknownUser, pb.Auth_Authenticate_FullMethodName, func(d draw, _ int) proto.Message {
		return &pb.AuthenticateRequest{Name: name, Password: string(d.bytes(20))}
	})
	v.connections = pick(d, 1, 20)
	return inOrder(during(attackFor, v.times(100_000, pick(d, 200, 1000))))
}

func (d draw) leaseTheft() attack {
	return inOrder(during(attackFor, theft{pick(d, reader, writer), d.IntN(members.Size)}))
}

func (d draw) fillDisks() attack { return inOrder(during(prepareFor, d.largePuts())) }

func (d draw) largePuts() *volley {
	folder := d.freshFolder()
	return d.each(writer, pb.KV_Put_FullMethodName, func(d draw, n int) proto.Message {
		return &pb.PutRequest{Key: numbered(folder, n), Value: d.bytes(hugeBytes)}
	}).times(20, 4)
}

// useReserve sends writes that add no key, so that a cluster without space may accept them, but whose log entries are
// large or many. Its puts take what space the members free meanwhile.
func (d draw) useReserve() attack {
	writes := []action{d.largePuts()}
	for _, size := range []int{hugeBytes, pick(d, 1000, 4000, 60_000)} {
		remove := &pb.DeleteRangeRequest{Key: append([]byte(writer.prefix()), d.bytes(size)...)}
		writes = append(writes, d.same(writer, pb.KV_DeleteRange_FullMethodName, remove).times(10_000, 8))
	}

	absent := []byte(writer.prefix() + "absent")
	remove := deleteOp(&pb.DeleteRangeRequest{Key: absent})
	value := d.bytes(hugeBytes)
	compare := &pb.Compare{Key: absent, Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: value}}
	txn := pick(d,
		&pb.TxnRequest{Compare: []*pb.Compare{compare}, Failure: []*pb.RequestOp{remove}},
		&pb.TxnRequest{Failure: []*pb.RequestOp{putOp(&pb.PutRequest{Key: absent, Value: value})}},
		tree([]int{60, 60}, func(int) *pb.RequestOp { return remove }))

	txns := d.same(writer, pb.KV_Txn_FullMethodName, txn)
	revocations := d.same(reader, pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: -1})
	return inOrder(
		during(attackFor, writes...),
		during(time.Second, txns.times(1000, 8), revocations.times(10_000, 64)))
}

// delayed is an action that leaves the others of its stage time to connect.
type delayed struct{ action }

func (a delayed) perform(ctx context.Context, r *run) {
	pause(ctx, 500*time.Millisecond)
	a.action.perform(ctx, r)
}

// theft revokes the leases of others while they have no keys, and grants their IDs again with a short TTL. It finds
// them beside the IDs of its own leases, and in the list of all leases. The well-behaved user notices a success.
type theft struct {
	caller user
	member int
}

func (t theft) String() string { return fmt.Sprintf("%s steals leases on m%d", t.caller, t.member) }

func (theft) prepare() {}

func (t theft) perform(stage context.Context, r *run) {
	const name = "(replace a lease)"

	conn, err := r.cluster.dial(t.caller, t.member)
	if err != nil {
		r.attackers.add(name, notConnected)
		return
	}
	defer conn.Close()

	// The calls end with the stage, but must not carry its short deadline.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(stage), longDeadline)
	context.AfterFunc(stage, cancel)

	leases := pb.NewLeaseClient(conn)
	var known map[int64]bool // nil until the first list

	for ; ctx.Err() == nil; pause(ctx, keylessFor/4) {
		var targets []int64
		own, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 1})
		if err == nil {
			targets = append(targets, own.ID-1, own.ID-2, own.ID+1)
		}

		if list, err := leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{}); err == nil {
			listed := map[int64]bool{}
			for _, l := range list.Leases {
				listed[l.ID] = true
				if known != nil && !known[l.ID] && l.ID != own.GetID() {
					targets = append(targets, l.ID)
				}
			}
			known = listed
		}

		for _, id := range targets[:min(len(targets), 20)] {
			_, err := leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})
			if err == nil {
				_, err = leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 1})
			}
			r.attackers.add(name, outcomeOf(err))
		}
	}
}
