package main

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestDeletedOwnPut(t *testing.T) {
	nested := func(o *pb.RequestOp) *pb.RequestOp { return opTxn(&pb.TxnRequest{Success: []*pb.RequestOp{o}}) }
	ran := &pb.ResponseOp{
		Response: &pb.ResponseOp_ResponseTxn{
			ResponseTxn: &pb.TxnResponse{Succeeded: true, Responses: []*pb.ResponseOp{{}}},
		},
	}

	skipped := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: &pb.TxnResponse{}}}
	for _, c := range []struct {
		key, end string
		deletion *pb.ResponseOp
		want     bool
	}{
		{"n", "", ran, true},
		{"a", "z", ran, true},
		{"a", "\x00", ran, true},
		{"a", "", ran, false},
		{"a", "n", ran, false},
		{"n", "", skipped, false},
	} {
		q := &pb.TxnRequest{Success: []*pb.RequestOp{
			nested(opPut(&pb.PutRequest{Key: []byte("n")})),
			nested(opDelete(&pb.DeleteRangeRequest{Key: []byte(c.key), RangeEnd: []byte(c.end)})),
		}}
		got := deletedOwnPut(q, &pb.TxnResponse{Succeeded: true, Responses: []*pb.ResponseOp{ran, c.deletion}})
		if got != c.want {
			t.Errorf("deletion of [%q, %q), executed %v: got %v", c.key, c.end, c.deletion == ran, got)
		}
	}
}
