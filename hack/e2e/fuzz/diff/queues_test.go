package main

import (
	"context"
	"errors"
	"io"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// TestQueueErrors: only a refused watch of etcd ends a sequence without a result. No error of Raftsman is changed.
func TestQueueErrors(t *testing.T) {
	const invalid = "etcdserver: invalid auth token"
	noLeader := status.Error(codes.Unknown, "election: no leader")

	for _, c := range []struct{ returned, ofEtcd error }{
		{nil, nil},
		{noLeader, noLeader},
		{status.Error(codes.Unknown, invalid), rpctypes.ErrGRPCInvalidAuthToken},
		{status.Error(codes.Unknown, "rpc error: code = Unauthenticated desc = "+invalid), errSharedWatch},
		{io.EOF, errSharedWatch},
	} {
		do := func(context.Context, *side, op) (proto.Message, error) { return nil, c.returned }
		k := kind{do: do}.withQueueErrors()

		if _, err := k.do(t.Context(), &side{oracle: true}, op{}); !errors.Is(err, c.ofEtcd) {
			t.Errorf("%v of etcd becomes %v, want %v", c.returned, err, c.ofEtcd)
		}
		if _, err := k.do(t.Context(), &side{}, op{}); !errors.Is(err, c.returned) {
			t.Errorf("%v of Raftsman becomes %v", c.returned, err)
		}
	}
}
