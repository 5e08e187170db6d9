package wire

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/node/store/kv"
)

// This file converts the store's results to etcd's generated types.

// Header holds the fields of a response header, which describe the responding member.
type Header struct {
	ClusterID, MemberID, Term uint64
	Revision                  kv.Revision
}

// ToKeyValue converts a version of a key. It returns nil for nil.
func ToKeyValue(x *kv.KeyValue) *mvccpb.KeyValue {
	if x == nil {
		return nil
	}
	return &mvccpb.KeyValue{
		Key:            x.Key,
		Value:          x.Value,
		CreateRevision: int64(x.CreateRevision),
		ModRevision:    int64(x.ModRevision),
		Version:        x.Version,
		Lease:          x.Lease,
	}
}

// ToEvent converts an event, without the previous version.
func ToEvent(e *kv.Event) *mvccpb.Event {
	out := &mvccpb.Event{Kv: ToKeyValue(&e.KV)}
	if e.Deletion() {
		out.Type = mvccpb.Event_DELETE
	}
	return out
}

// ToRange converts a result without its key-value pairs, which RespondWithPairs adds.
func ToRange(r *kv.RangeResult, h *pb.ResponseHeader) *pb.RangeResponse {
	return &pb.RangeResponse{Header: h, More: r.More, Count: r.Count}
}

// ToDelete is like ToRange, for a deletion.
func ToDelete(r *kv.DeleteResult, h *pb.ResponseHeader) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Header: h, Deleted: r.Deleted}
}

// ToTxn is like ToRange, for a transaction.
func ToTxn(r *kv.Result, h *pb.ResponseHeader) *pb.TxnResponse {
	t := txnConverter{now: r.Revision, end: r.Revision}
	// A transaction that writes creates exactly one revision, so the store was at the previous revision before it.
	if slices.ContainsFunc(r.Responses, wrote) {
		t.now--
	}
	return t.txn(r, h)
}

// wrote reports whether an operation, or any operation nested in it, changed the store.
func wrote(r kv.OpResult) bool {
	switch {
	case r.Put != nil:
		return true
	case r.Delete != nil:
		return r.Delete.Deleted > 0
	case r.Txn != nil:
		return slices.ContainsFunc(r.Txn.Responses, wrote)
	}
	return false
}

// txnConverter converts the results of a transaction's operations, in order. As in etcd, each operation's header
// contains only the store's revision after that operation, and a nested transaction's header is empty.
type txnConverter struct {
	now, end kv.Revision // the revision after the operations converted so far, and after the whole transaction
}

func (t *txnConverter) header() *pb.ResponseHeader { return &pb.ResponseHeader{Revision: int64(t.now)} }

func (t *txnConverter) txn(r *kv.Result, h *pb.ResponseHeader) *pb.TxnResponse {
	out := &pb.TxnResponse{Header: h, Succeeded: r.Succeeded}
	for i := range r.Responses {
		out.Responses = append(out.Responses, t.op(&r.Responses[i]))
	}
	return out
}

func (t *txnConverter) op(r *kv.OpResult) *pb.ResponseOp {
	if r.Txn == nil && wrote(*r) {
		t.now = t.end
	}
	switch {
	case r.Range != nil:
		h := &pb.ResponseHeader{Revision: int64(r.Range.Revision)}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: ToRange(r.Range, h)}}
	case r.Put != nil:
		put := &pb.PutResponse{Header: t.header()}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: put}}
	case r.Delete != nil:
		return &pb.ResponseOp{
			Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: ToDelete(r.Delete, t.header())},
		}
	}
	return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: t.txn(r.Txn, &pb.ResponseHeader{})}}
}
