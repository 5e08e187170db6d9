package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/hack/e2e/lib/members"
)

// kind is a type of request.
type kind struct {
	// request is an empty request.
	request proto.Message
	// do sends the request to a member.
	do func(ctx context.Context, s *side, o op) (proto.Message, error)
	// reads is set if the request writes nothing.
	reads bool
	// own reports whether the member answers from its own state. It must first catch up with the leader in this case.
	// Nil means never.
	own func(proto.Message) bool
}

// call returns the kind for a unary RPC.
func call[Q, R proto.Message, C any](
	client func(grpc.ClientConnInterface) C,
	method func(C, context.Context, Q, ...grpc.CallOption) (R, error),
) kind {
	var request Q
	return kind{
		request: request,
		do: func(ctx context.Context, s *side, o op) (proto.Message, error) {
			r, err := method(client(s.conn(o.Member)), ctx, o.padded().(Q))
			if err != nil {
				return nil, err
			}
			return r, nil
		},
	}
}

// local marks a kind that writes nothing, and that the member answers from its own state if own returns true.
func (k kind) local(own func(proto.Message) bool) kind {
	k.reads, k.own = true, own
	return k
}

// kinds returns all kinds by name.
func kinds() map[string]kind {
	always := func(proto.Message) bool { return true }
	serializable := func(m proto.Message) bool { return m.(*pb.RangeRequest).GetSerializable() }
	txn := call(pb.NewKVClient, pb.KVClient.Txn)
	txn.own = func(m proto.Message) bool { return serializableTxn(m.(*pb.TxnRequest)) }

	all := map[string]kind{
		"Range":            call(pb.NewKVClient, pb.KVClient.Range).local(serializable),
		"RangeStream":      {request: &pb.RangeRequest{}, do: rangeStream, reads: true, own: serializable},
		"Put":              call(pb.NewKVClient, pb.KVClient.Put),
		"DeleteRange":      call(pb.NewKVClient, pb.KVClient.DeleteRange),
		"Txn":              txn,
		"Compact":          call(pb.NewKVClient, pb.KVClient.Compact),
		"LeaseGrant":       {request: &pb.LeaseGrantRequest{}, do: leaseGrant},
		"LeaseRevoke":      call(pb.NewLeaseClient, pb.LeaseClient.LeaseRevoke),
		"LeaseKeepAlive":   {request: &pb.LeaseKeepAliveRequest{}, do: keepAlive, own: always},
		"LeaseTimeToLive":  call(pb.NewLeaseClient, pb.LeaseClient.LeaseTimeToLive).local(always),
		"LeaseLeases":      call(pb.NewLeaseClient, pb.LeaseClient.LeaseLeases).local(always),
		"LeaseAwaitExpiry": {request: &pb.LeaseTimeToLiveRequest{}, do: awaitExpiry},
		"HashKV":           call(pb.NewMaintenanceClient, pb.MaintenanceClient.HashKV).local(always),
		"Hash":             call(pb.NewMaintenanceClient, pb.MaintenanceClient.Hash).local(always),
		"Defragment":       call(pb.NewMaintenanceClient, pb.MaintenanceClient.Defragment).local(always),
		"Alarm":            call(pb.NewMaintenanceClient, pb.MaintenanceClient.Alarm),
		"Status":           call(pb.NewMaintenanceClient, pb.MaintenanceClient.Status).local(always),
		"MemberList":       call(pb.NewClusterClient, pb.ClusterClient.MemberList).local(always),
		"MemberPromote":    call(pb.NewClusterClient, pb.ClusterClient.MemberPromote).local(always),
		"Watch":            {request: &pb.WatchRequest{}, do: watchRequest, reads: true, own: always},
		"CloseWatch":       {request: &pb.WatchRequest{}, do: closeWatch, reads: true},
	}

	maps.Copy(all, authKinds())
	maps.Copy(all, queueKinds())
	maps.Copy(all, bulkKinds())
	return all
}

// serializableTxn reports whether a transaction consists only of serializable reads.
func serializableTxn(t *pb.TxnRequest) bool {
	return !slices.ContainsFunc(slices.Concat(t.GetSuccess(), t.GetFailure()), func(o *pb.RequestOp) bool {
		return !o.GetRequestRange().GetSerializable()
	})
}

// errForm is returned for an invalid sequence of chunks, regardless of what the other side returns.
var errForm = errors.New("the stream's form is wrong")

// rangeStream merges the chunks into one response. It checks that only the last has a header, a count and the field
// more.
func rangeStream(ctx context.Context, s *side, o op) (proto.Message, error) {
	stream, err := pb.NewKVClient(s.conn(o.Member)).RangeStream(ctx, o.padded().(*pb.RangeRequest))
	if err != nil {
		return nil, err
	}

	whole, last := &pb.RangeResponse{}, false
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			if !last {
				return nil, errForm
			}
			return whole, nil
		}

		if err != nil {
			return nil, err
		}

		c := r.GetRangeResponse()
		if last || (c.GetHeader() == nil && (c.GetMore() || c.GetCount() != 0)) {
			return nil, errForm
		}

		last = c.GetHeader() != nil
		proto.Merge(whole, c)
	}
}

// shortTTL is longer than a sequence takes, in seconds. Leases with a shorter TTL are revoked right after their grant.
// Exceptions are leases with an ID from expiring to 2*expiring-1. Scripts use these to test expiry, and the generator
// never does.
const (
	shortTTL = 600
	expiring = 1 << 50
)

// awaited reports whether a script waits for the expiry of the lease.
func awaited(id int64) bool { return id >= expiring && id < 2*expiring }

// leaseGrant grants a lease. It revokes the lease at once if the two sides would differ later: if the server has chosen
// the ID, or if the TTL is short.
func leaseGrant(ctx context.Context, s *side, o op) (proto.Message, error) {
	q := o.Req.(*pb.LeaseGrantRequest)
	r, err := pb.NewLeaseClient(s.conn(o.Member)).LeaseGrant(ctx, q)
	if err != nil {
		return nil, err
	}
	if q.GetID() == 0 || (q.GetTTL() < shortTTL && !awaited(q.GetID())) {
		// The lease may have expired already, so the response does not matter.
		_, _ = pb.NewLeaseClient(s.conn(o.Member)).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: r.GetID()})
	}
	if q.GetID() == 0 && r.GetID() > 0 {
		r.ID = 1
	}

	return r, nil
}

func keepAlive(ctx context.Context, s *side, o op) (proto.Message, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	stream, err := pb.NewLeaseClient(s.conn(o.Member)).LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(o.Req.(*pb.LeaseKeepAliveRequest)); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	r, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	if err := stream.CloseSend(); err != nil {
		return nil, err
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		return nil, err
	}

	return r, nil
}

// awaitExpiry waits until a lease has expired.
func awaitExpiry(ctx context.Context, s *side, o op) (proto.Message, error) {
	var r *pb.LeaseTimeToLiveResponse
	err := members.Wait{}.Until(ctx, func(ctx context.Context) (err error) {
		r, err = pb.NewLeaseClient(s.conn(o.Member)).LeaseTimeToLive(ctx, o.Req.(*pb.LeaseTimeToLiveRequest))
		if err == nil && r.GetTTL() != -1 {
			err = errors.New("the lease has not expired")
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	return r, nil
}

// plain removes everything from a response that may differ between the two sides.
func plain(q, m proto.Message) {
	forgetIdentity(m)
	switch r := m.(type) {
	case *pb.RangeResponse:
		plainRange(q.(*pb.RangeRequest), r)
	case *pb.TxnResponse:
		if t, ok := q.(*pb.TxnRequest); ok { // the transactions of bulkKinds read nothing
			plainTxn(t, r)
		}
	case *pb.LeaseGrantResponse:
		if q.(*pb.LeaseGrantRequest).GetTTL() < shortTTL && r.GetTTL() > 0 {
			r.TTL = 1 // the minimum TTL depends on the election timeout, which differs
		}
	case *pb.LeaseTimeToLiveResponse:
		if r.GetTTL() > 0 && r.GetTTL() <= r.GetGrantedTTL() {
			r.TTL = r.GetGrantedTTL()
		}
		slices.SortFunc(r.Keys, slices.Compare)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.GetID(), b.GetID()) })
	case *pb.AlarmResponse:
		sortAlarms(r.Alarms)
	case *pb.HashKVResponse:
		r.Hash = 0
	case *pb.AuthenticateResponse:
		r.Token = ""
	case *pb.StatusResponse, *pb.MemberListResponse: // only the permission is compared
		proto.Reset(r)
	case *pb.HashResponse:
		r.Hash = 0
	}
}

// plainRange removes everything from the keys of a range that may differ between the two sides.
func plainRange(q *pb.RangeRequest, r *pb.RangeResponse) {
	plainKeys(q, r)
	plainTies(q, r)
}

// maxStableSort is the largest number of elements for which etcd's sort keeps equal elements in their order.
const maxStableSort = 12

// plainTies reduces the keys of a large range to the field by which they are sorted. etcd returns keys that are equal
// in that field in any order, and so a limit may also select other keys. See docs/reference/differences.md.
func plainTies(q *pb.RangeRequest, r *pb.RangeResponse) {
	if r.GetCount() <= maxStableSort {
		return
	}

	for i, x := range r.GetKvs() {
		switch q.GetSortTarget() {
		case pb.RangeRequest_VERSION:
			r.Kvs[i] = &mvccpb.KeyValue{Version: x.GetVersion()}
		case pb.RangeRequest_CREATE:
			r.Kvs[i] = &mvccpb.KeyValue{CreateRevision: x.GetCreateRevision()}
		case pb.RangeRequest_MOD:
			r.Kvs[i] = &mvccpb.KeyValue{ModRevision: x.GetModRevision()}
		case pb.RangeRequest_VALUE:
			r.Kvs[i] = &mvccpb.KeyValue{Value: x.GetValue()}
		case pb.RangeRequest_KEY: // no two keys are equal
		}
	}
}

// plainKeys removes the lease IDs from keys that were read without their values. etcd 3.7 omits them unless it sorts by
// value. See docs/reference/differences.md.
func plainKeys(q *pb.RangeRequest, r *pb.RangeResponse) {
	if !q.GetKeysOnly() || q.GetSortTarget() == pb.RangeRequest_VALUE {
		return
	}
	for _, x := range r.GetKvs() {
		x.Lease = 0
	}
}

func plainTxn(q *pb.TxnRequest, r *pb.TxnResponse) {
	asked := q.GetSuccess()
	if !r.GetSucceeded() {
		asked = q.GetFailure()
	}
	for i, x := range r.GetResponses() {
		if x.GetResponseRange() != nil {
			plainRange(asked[i].GetRequestRange(), x.GetResponseRange())
		} else if x.GetResponseTxn() != nil {
			plainTxn(asked[i].GetRequestTxn(), x.GetResponseTxn())
		}
	}
}
