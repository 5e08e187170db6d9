package main

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/times"
	"raftsman.dev/api/usage"
)

const (
	// hugeBytes is a little less than a member accepts in one request, and tooManyBytes is more.
	hugeBytes    = 1_400_000
	tooManyBytes = 3 << 20
	// folders is the number of prefixes in which each writer writes.
	folders = 3
)

// letters returns random letters that no caller may change. Values are slices of them, which costs no time.
var letters = sync.OnceValue(func() []byte {
	const alphabet = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	source := rand.NewPCG(1, 1)
	all := make([]byte, 2*tooManyBytes)
	for i := range all {
		all[i] = alphabet[source.Uint64()%uint64(len(alphabet))]
	}
	return all
})

// bytes returns n letters, at most tooManyBytes.
func (d draw) bytes(n int) []byte {
	return slices.Clip(letters()[d.IntN(tooManyBytes):][:n])
}

func (d draw) size() int {
	return pick(d, 0, 1, 100, 100, 4000, 4000, 60_000, 500_000, hugeBytes, hugeBytes, tooManyBytes)
}

func (d draw) number() int64 {
	return pick(d, 0, 0, 1, 2, -1, 10_000, math.MaxInt32, math.MaxInt64, math.MinInt64, d.Int64())
}

func (d draw) someRevision() int64 {
	return pick(d, 0, 0, 0, 1, d.revision, d.revision-10, d.revision-150, d.revision+1000, d.number())
}

// lease returns the ID of a lease that may exist.
func (d draw) lease() int64 {
	small := 1 + d.Int64N(smallLeases)
	return pick(d, small, small, storedLease, storedLease, d.number())
}

func numbered(prefix string, n int) []byte { return fmt.Appendf(nil, "%s%05x", prefix, n) }

// folder returns a prefix to write in. It is usually the caller's own, and never the fsyncs of the stored keys.
func (d draw) folder() string {
	u := d.caller
	if d.oneIn(12) {
		u = pick(d, writer, owner, good)
	}
	return fmt.Sprintf("%s%d/", u.prefix(), d.IntN(folders))
}

// readable returns a prefix to read. The caller usually may, and it usually has many or large keys.
func (d draw) readable() string {
	switch {
	case d.oneIn(12):
		return pick(d, "/", good.prefix(), storedPrefix)
	case d.caller == writer:
		return pick(d, writer.prefix(), d.folder())
	case d.caller == owner:
		return pick(d, owner.prefix(), leasedPrefix, largePrefix, d.folder())
	}
	return pick(d, "/", writer.prefix(), leasedPrefix, largePrefix)
}

// key returns a key with a prefix, usually a short one.
func (d draw) key(prefix string) []byte {
	key := numbered(prefix, d.IntN(pick(d, 1, largeKeys, 1<<20)))
	return append(key, d.bytes(pick(d, 0, 0, 0, 0, 0, 1000, 4000, 16_000, 60_000, hugeBytes))...)
}

// keys returns a range: usually the whole prefix, else one key, or a range that is open, reversed or has long bounds.
func (d draw) keys(prefix string) (key, end []byte) {
	key, end = span(prefix)
	switch d.IntN(12) {
	case 0, 1:
		return d.key(prefix), nil
	case 2:
		return key, []byte{0}
	case 3:
		return end, key
	case 4:
		return d.key(prefix), d.key(prefix + "z")
	}
	return key, end
}

// request returns request number n of a volley.
func (d draw) request(m method, n int) proto.Message {
	switch m.path {
	case pb.KV_Range_FullMethodName, pb.KV_RangeStream_FullMethodName:
		return d.rangeRequest()
	case pb.KV_Put_FullMethodName:
		return d.putRequest()
	case pb.KV_DeleteRange_FullMethodName:
		return d.deleteRequest()
	case pb.KV_Txn_FullMethodName:
		return d.txnRequest()
	case pb.Watch_Watch_FullMethodName:
		return d.watchRequest(n)
	case pb.Lease_LeaseGrant_FullMethodName:
		return &pb.LeaseGrantRequest{ID: pick(d, 0, 0, d.lease()), TTL: pick(d, 1, 5, 3600, 9e9, d.number())}
	case pb.Lease_LeaseRevoke_FullMethodName:
		if d.caller == owner {
			return &pb.LeaseRevokeRequest{ID: 1 + d.Int64N(smallLeases)} // later attacks need the stored lease
		}
	case usage.FullMethod:
		request := usage.Request{Separator: "/", Depth: int(d.number()), Top: int(d.number())}
		text, _ := json.Marshal(request) // it has only strings and numbers
		return wrapperspb.Bytes(text)
	case times.FullMethod:
		request := times.Request{Revisions: []int64{d.someRevision(), d.number()}, Before: d.number()}
		text, _ := json.Marshal(request) // it has only numbers
		return wrapperspb.Bytes(text)
	}

	if r := d.queueRequest(m); r != nil {
		return r
	}
	return d.message(m.input)
}

func (d draw) rangeRequest() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Limit:        pick(d, 0, 0, 0, 1, d.number()),
		Revision:     d.someRevision(),
		Serializable: d.oneIn(2),
		KeysOnly:     d.oneIn(5),
		CountOnly:    d.oneIn(8),
	}
	r.Key, r.RangeEnd = d.keys(d.readable())

	if d.oneIn(3) {
		r.SortOrder = pb.RangeRequest_SortOrder(d.IntN(3))
		r.SortTarget = pb.RangeRequest_SortTarget(d.IntN(5))
	}
	if d.oneIn(5) { // a filter makes a scan long and its response short
		r.MinModRevision = d.number()
		r.MaxCreateRevision = d.number()
	}
	return r
}

func (d draw) putRequest() *pb.PutRequest {
	r := &pb.PutRequest{Key: d.key(d.folder()), PrevKv: d.oneIn(3), IgnoreValue: d.oneIn(10), IgnoreLease: d.oneIn(20)}
	if !r.IgnoreValue {
		r.Value = d.bytes(d.size())
	}
	if d.oneIn(4) {
		r.Lease = d.lease()
	}
	return r
}

func (d draw) deleteRequest() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{PrevKv: d.oneIn(2)}
	r.Key, r.RangeEnd = d.keys(d.folder())
	return r
}

// shape returns the widths of the levels of a transaction. All but the last choices are within etcd's limit, by which
// the widths add up to at most 128.
func (d draw) shape() []int {
	return pick(d,
		[]int{1}, []int{10}, []int{127}, []int{60, 60}, []int{20, 20, 20}, []int{37, 37, 37},
		slices.Repeat([]int{2}, 15), slices.Repeat([]int{1}, 120),
		pick(d, []int{129}, []int{40_000}, slices.Repeat([]int{1}, 4000), slices.Repeat([]int{1}, 30_000)))
}

// txnRequest returns a tree whose leaves are of one kind, or mixed. Their size depends on their number.
func (d draw) txnRequest() *pb.TxnRequest {
	shape := d.shape()
	leaves := 1
	for _, width := range shape {
		leaves *= width
	}

	folder := d.folder()
	value := d.bytes(pick(d, 0, max(0, hugeBytes/leaves-40)))
	lease := pick(d, 0, 0, d.lease())
	previous := d.oneIn(2)

	read := d.rangeRequest()
	read.Key, read.RangeEnd = span(d.readable())
	compare := everyKeyMatches(d.readable())
	remove := &pb.DeleteRangeRequest{PrevKv: previous}
	remove.Key, remove.RangeEnd = span(pick(d, folder, folder+"absent"))

	kinds := []func(n int) *pb.RequestOp{
		func(n int) *pb.RequestOp {
			return putOp(&pb.PutRequest{Key: numbered(folder, n), Value: value, Lease: lease, PrevKv: previous})
		},
		func(n int) *pb.RequestOp {
			return putOp(&pb.PutRequest{Key: numbered(folder, n), IgnoreValue: true, PrevKv: previous})
		},
		func(int) *pb.RequestOp { return rangeOp(read) },
		func(int) *pb.RequestOp { return txnOp(&pb.TxnRequest{Compare: []*pb.Compare{compare}}) },
		func(int) *pb.RequestOp { return deleteOp(remove) },
	}

	first := pick(d, kinds...)
	second := pick(d, first, first, pick(d, kinds...))
	txn := tree(shape, func(n int) *pb.RequestOp {
		if n%2 == 0 {
			return first(n)
		}
		return second(n)
	})

	if d.oneIn(2) { // every member executes a transaction that writes
		txn.Success = append(txn.Success, putOp(&pb.PutRequest{Key: []byte(d.caller.prefix() + "mark")}))
	}
	if d.oneIn(4) {
		txn.Compare = slices.Repeat([]*pb.Compare{compare}, pick(d, 1, shape[0]))
	}
	if d.oneIn(8) {
		txn.Success, txn.Failure = nil, txn.Success
	}
	return txn
}

// tree returns nested transactions with the given number of operations on each level. The leaves are numbered from 0.
func tree(widths []int, leaf func(n int) *pb.RequestOp) *pb.TxnRequest {
	leaves := 0

	var level func(widths []int) *pb.TxnRequest
	level = func(widths []int) *pb.TxnRequest {
		txn := &pb.TxnRequest{}
		for range widths[0] {
			if len(widths) > 1 {
				txn.Success = append(txn.Success, txnOp(level(widths[1:])))
				continue
			}
			txn.Success = append(txn.Success, leaf(leaves))
			leaves++
		}
		return txn
	}
	return level(widths)
}

// everyKeyMatches returns a compare that has to read all keys with a prefix.
func everyKeyMatches(prefix string) *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_NOT_EQUAL, TargetUnion: &pb.Compare_Version{Version: math.MaxInt16}}
	c.Key, c.RangeEnd = span(prefix)
	return c
}

func (d draw) watchRequest(n int) *pb.WatchRequest {
	if n > 0 && d.oneIn(10) {
		cancel := &pb.WatchCancelRequest{WatchId: pick(d, int64(n/2), d.number())}
		return pick(d,
			&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: cancel}},
			&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{}})
	}

	r := &pb.WatchCreateRequest{
		StartRevision:  d.someRevision(),
		ProgressNotify: d.oneIn(2),
		PrevKv:         d.oneIn(2),
		Fragment:       d.oneIn(3),
		WatchId:        pick(d, 0, 0, 0, d.number()),
	}

	r.Key, r.RangeEnd = span(d.readable())
	if n == 0 || d.oneIn(500) { // a large request ends the stream, or uses up the budget of the volley
		r.Key, r.RangeEnd = d.keys(d.readable())
		r.Filters = make([]pb.WatchCreateRequest_FilterType, pick(d, 0, 0, 0, 1, 500_000))
	}
	return createWatch(r)
}

// message returns a message of any type, with extreme values in its fields.
func (d draw) message(of protoreflect.MessageDescriptor) proto.Message {
	m := dynamicpb.NewMessage(of)
	for i := range of.Fields().Len() {
		field := of.Fields().Get(i)
		if !field.IsList() {
			m.Set(field, d.value(field))
			continue
		}

		element := d.value(field)
		count := min(pick(d, 0, 1, 50_000), tooManyBytes/(1+len(element.String())))
		for range count {
			m.Mutable(field).List().Append(element)
		}
	}
	return m
}

// value returns a value for a field. It panics for a kind that the API does not use yet.
func (d draw) value(field protoreflect.FieldDescriptor) protoreflect.Value {
	switch field.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(!d.oneIn(3))
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(pick[protoreflect.EnumNumber](d, 0, 0, 1, 2, -1, 1000))
	case protoreflect.Int64Kind:
		if field.Name() == "ID" {
			return protoreflect.ValueOfInt64(d.lease())
		}
		return protoreflect.ValueOfInt64(d.someRevision())
	case protoreflect.Uint64Kind:
		return protoreflect.ValueOfUint64(uint64(d.number()))
	case protoreflect.StringKind:
		name := string(pick(d, root, good, d.caller))
		return protoreflect.ValueOfString(pick(d, name, string(d.bytes(d.size()))))
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes(d.bytes(d.size()))
	case protoreflect.MessageKind:
		return protoreflect.ValueOfMessage(d.message(field.Message()).ProtoReflect())
	}
	panic(fmt.Sprintf("no values for %s: add its kind %v", field.FullName(), field.Kind()))
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func deleteOp(r *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func txnOp(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

func createWatch(r *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
}
