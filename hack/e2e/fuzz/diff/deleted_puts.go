package main

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// deletedOwnPut reports whether a transaction has put a key and then deleted it. A compaction at its revision removes
// the event of the put in etcd, but not in Raftsman: see docs/reference/differences.md.
func deletedOwnPut(q *pb.TxnRequest, r *pb.TxnResponse) bool {
	var put []string
	for _, o := range executed(q, r) {
		if p := o.GetRequestPut(); p != nil {
			put = append(put, string(p.GetKey()))
		}
		d := o.GetRequestDeleteRange()
		if d != nil && slices.ContainsFunc(put, func(key string) bool { return deletesKey(d, key) }) {
			return true
		}
	}
	return false
}

// executed returns the operations that a transaction and its nested transactions have executed, in order.
func executed(q *pb.TxnRequest, r *pb.TxnResponse) (all []*pb.RequestOp) {
	branch := q.GetFailure()
	if r.GetSucceeded() {
		branch = q.GetSuccess()
	}
	for i, o := range branch[:min(len(branch), len(r.GetResponses()))] {
		all = append(all, o)
		all = append(all, executed(o.GetRequestTxn(), r.GetResponses()[i].GetResponseTxn())...)
	}
	return all
}

func deletesKey(d *pb.DeleteRangeRequest, key string) bool {
	start, end := string(d.GetKey()), string(d.GetRangeEnd())
	if end == "" {
		return key == start
	}
	return key >= start && (end == "\x00" || key < end)
}
