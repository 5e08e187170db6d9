package nodetest

import (
	"context"
	"crypto/tls"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Put writes a key.
func Put(t testing.TB, client pb.KVClient, key, value string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()

	if _, err := client.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)}); err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
}

// Get reads a key linearizably. It returns "" if the key does not exist.
func Get(t testing.TB, client pb.KVClient, key string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()

	r, err := client.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err != nil {
		t.Fatalf("get %s: %v", key, err)
	}
	if len(r.Kvs) == 0 {
		return ""
	}
	return string(r.Kvs[0].Value)
}

// PutMany sends n concurrent puts, which cycle through the keys key0 to key49.
func PutMany(t testing.TB, client pb.KVClient, n int) {
	t.Helper()
	ctx := Context(t)
	errs := make(chan error, n)
	for i := range n {
		go func() {
			_, err := client.Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "key%d", i%50), Value: fmt.Append(nil, i)})
			errs <- err
		}()
	}

	for range n {
		if err := <-errs; err != nil {
			t.Fatalf("put: %v", err)
		}
	}
}

// PutLeased grants a lease that outlasts the test, and attaches a key to it. The TTL is 1000 seconds plus the lease ID,
// so that each lease has a different TTL.
func (c *Cluster) PutLeased(name, key string, lease int64) {
	c.t.Helper()
	conn := c.Dial(name)
	ctx := Context(c.t)
	ok := Expect(c.t, nil)

	ok(pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 1000 + lease}))
	ok(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Lease: lease}))
}

// TryRead sends a serializable read to the named member over a new connection, and returns the gRPC error. A nil config
// means no TLS.
func (c *Cluster) TryRead(name string, config *tls.Config) error {
	c.t.Helper()
	conn := c.DialTLS(name, config)
	defer conn.Close()

	_, err := pb.NewKVClient(conn).Range(Context(c.t), &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	return err
}

// withTLS selects TLS for a gRPC connection, or plain text if config is nil.
func withTLS(config *tls.Config) grpc.DialOption {
	if config == nil {
		return grpc.WithTransportCredentials(insecure.NewCredentials())
	}
	return grpc.WithTransportCredentials(credentials.NewTLS(config))
}

// OpPut returns a put for a transaction.
func OpPut(key, value string) *pb.RequestOp {
	put := &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}

// OpGet returns a read of one key for a transaction.
func OpGet(key string) *pb.RequestOp {
	get := &pb.RangeRequest{Key: []byte(key)}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: get}}
}

// OpDelete returns a deletion of the keys [key, end) for a transaction, or of one key if end is "".
func OpDelete(key, end string) *pb.RequestOp {
	deletion := &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: deletion}}
}

// OpTxn returns a nested transaction without compares.
func OpTxn(then, otherwise []*pb.RequestOp) *pb.RequestOp {
	txn := &pb.TxnRequest{Success: then, Failure: otherwise}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}
}

// Ops returns op(0) to op(n-1).
func Ops(n int, op func(i int) *pb.RequestOp) []*pb.RequestOp {
	all := make([]*pb.RequestOp, n)
	for i := range all {
		all[i] = op(i)
	}
	return all
}
