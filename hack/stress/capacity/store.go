package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/hack/stress/members"
)

// requestLimit is the time in which a request must be served.
const requestLimit = time.Minute

// All keys have this prefix, and the length of a Pod's key.
const (
	prefix    = "/registry/pods/"
	prefixEnd = "/registry/pods0"
	leaseID   = 1
)

func key(n int) []byte { return fmt.Appendf(nil, "%stenant/web-5d4f8c7b9-%08d", prefix, n) }

// data describes the keys that a suite needs. The zero value means none.
type data struct {
	valueBytes int
	leased     bool
}

// store is a system under a memory limit.
type store struct {
	system members.System
	dir    string
	limits members.Limits

	group *members.Limited // nil while closed
	conn  *grpc.ClientConn
	keys  int
	// revision is one at which all keys exist. It is not the newest.
	revision int64
}

// open starts members without data, unless some are running.
func (s *store) open(ctx context.Context) (err error) {
	if s.group != nil {
		return nil
	}

	s.system.TLS = true
	s.keys = 0
	if s.group, err = members.StartLimited(ctx, s.system, s.dir, s.limits); err != nil {
		return err
	}

	s.conn, err = s.dial()
	return err
}

func (s *store) close() error {
	if s.group == nil {
		return nil
	}

	err := s.group.Close()
	if s.conn != nil {
		err = errors.Join(err, s.conn.Close())
	}
	s.group, s.conn = nil, nil
	return err
}

// dial connects to the first member.
func (s *store) dial() (*grpc.ClientConn, error) {
	return grpc.NewClient(s.group.Members[0].Client,
		grpc.WithTransportCredentials(s.group.Credentials),
		grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
}

// refresh restarts the members if one has exited.
func (s *store) refresh(ctx context.Context) error {
	if s.group.Ended() == nil {
		return nil
	}

	if err := errors.Join(s.group.Kill(), s.group.Start(ctx)); err != nil {
		return fmt.Errorf("restart: %w", err)
	}

	conn, err := s.dial()
	if err != nil {
		return err
	}
	s.conn, conn = conn, s.conn
	return conn.Close()
}

// try sends the request of a row, and returns why it was not served.
func (s *store) try(ctx context.Context, r row, size int) error {
	if err := s.refresh(ctx); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()

	err := r.request(ctx, s, size)
	if err == nil {
		_, err = pb.NewKVClient(s.conn).Put(ctx, &pb.PutRequest{Key: []byte("still serving")})
	}
	return s.explain(ctx, err)
}

// explain returns the exit of a member in place of the error that it has caused.
func (s *store) explain(ctx context.Context, err error) error {
	if err == nil {
		return s.group.Ended()
	}

	// The connections of a process close before its exit is reported.
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	_ = members.Wait{}.Until(ctx, func(context.Context) error { // a member that continues is no further error
		if ended := s.group.Ended(); ended != nil {
			err = ended
			return nil
		}
		return err
	})
	return err
}

// fill adds keys until there are size of them.
func (s *store) fill(ctx context.Context, d data, size int) error {
	if d.valueBytes == 0 {
		return nil
	}

	if s.keys > 0 {
		if err := s.refresh(ctx); err != nil {
			return err
		}
	}
	if err := s.explain(ctx, s.write(ctx, d, size)); err != nil {
		return fmt.Errorf("store the keys: %w", err)
	}

	s.keys = size
	return nil
}

func (s *store) write(ctx context.Context, d data, size int) error {
	var lease int64
	if d.leased {
		lease = leaseID
	}
	if d.leased && s.keys == 0 {
		_, err := pb.NewLeaseClient(s.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 86_400})
		if err != nil {
			return err
		}
	}

	// Transactions save time.
	each := min(128, 50_000/d.valueBytes)
	writers, writing := errgroup.WithContext(ctx)
	writers.SetLimit(16)

	for first := s.keys; first < size && writing.Err() == nil; first += each {
		writers.Go(func() error { return s.put(writing, first, min(first+each, size), d.valueBytes, lease) })
	}
	if err := writers.Wait(); err != nil {
		return err
	}

	response, err := pb.NewKVClient(s.conn).Put(ctx, &pb.PutRequest{Key: []byte("filled")})
	s.revision = response.GetHeader().GetRevision() - 1
	return err
}

// put writes the keys from first up to end, with random values.
func (s *store) put(ctx context.Context, first, end, valueBytes int, lease int64) error {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], uint64(first))
	values := make([]byte, (end-first)*valueBytes)
	_, _ = rand.NewChaCha8(seed).Read(values) // it never fails

	txn := &pb.TxnRequest{}
	for n := first; n < end; n++ {
		put := &pb.PutRequest{Key: key(n), Value: values[(n-first)*valueBytes:][:valueBytes], Lease: lease}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}

	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	_, err := pb.NewKVClient(s.conn).Txn(ctx, txn)
	return err
}
