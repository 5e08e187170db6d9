package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/members"
)

// serveLimit is the time in which a request must be served.
const serveLimit = time.Minute

// All keys have this prefix, and the length of a Pod's key.
const (
	podPrefix    = "/registry/pods/"
	podPrefixEnd = "/registry/pods0"
)

func podKey(n int) []byte { return fmt.Appendf(nil, "%stenant/web-5d4f8c7b9-%08d", podPrefix, n) }

// data describes the keys that a suite needs. The zero value means none.
type data struct {
	valueBytes int
	leased     bool // by storedLease
}

// checkCapacity runs the selected rows under each memory limit, with the members' data in dir.
func checkCapacity(ctx context.Context, c config, dir string) error {
	if c.members < 1 || c.members > members.Size {
		return fmt.Errorf("--members is %d: use 1 to %d", c.members, members.Size)
	}
	system := members.Raftsman([]string{c.raftsman}).WithSize(c.members)
	system.TLS = true

	memories := []int{256, 1024}
	if c.memory > 0 {
		memories = []int{c.memory}
	}

	isLeftOut := func(r row) bool { return c.only != nil && !c.only.MatchString(r.name) }

	var results []error
	for _, memory := range memories {
		for _, of := range suites() {
			of.rows = slices.DeleteFunc(of.rows, isLeftOut)
			if len(of.rows) == 0 {
				continue
			}

			of.promised = of.promised * memory / 256
			for _, sizes := range of.runs() {
				s := &store{suite: of, memory: memory}
				results = append(results, s.run(ctx, system, dir, sizes))
			}
		}
	}

	if len(results) == 0 {
		return errors.New("--only matches no row")
	}
	return errors.Join(results...)
}

// runs returns the sizes of the rows: the promised one, and one that is half as large again. Sizes of the same run
// share their members, so that the larger one only adds keys.
func (s suite) runs() [][]int {
	larger := s.promised / 2 * 3
	if s.rows[len(s.rows)-1].removes {
		return [][]int{{s.promised}, {larger}}
	}
	return [][]int{{s.promised, larger}}
}

// store is a group under a memory limit, with the keys of a suite.
type store struct {
	suite
	memory int // MiB

	group *members.Limited
	conn  *grpc.ClientConn
	keys  int
	// revision is one at which all keys exist. It is not the newest.
	revision int64
}

// run starts members without data, and tries the rows in each size. It ends early if a member exits.
func (s *store) run(ctx context.Context, system members.System, dir string, sizes []int) (failures error) {
	var err error
	s.group, err = members.StartLimited(ctx, system, dir, members.Limits{Memory: int64(s.memory) << 20})
	if err != nil {
		return err
	}
	defer func() { failures = errors.Join(failures, s.group.Close()) }()

	if s.conn, err = s.dial(); err != nil {
		return err
	}
	defer s.conn.Close()

	for _, size := range sizes {
		if err := s.explain(ctx, s.fill(ctx, size)); err != nil {
			return errors.Join(failures, fmt.Errorf("store %d keys: %w", size, err))
		}

		for _, r := range s.rows {
			failures = errors.Join(failures, s.check(ctx, r, size))
			if s.group.Ended() != nil {
				return errors.Join(failures, s.group.Ended(), s.group.Tails())
			}
		}
	}
	return failures
}

// dial connects to the first member. Unlike the calls of attackers, its calls fail if the connection is refused.
func (s *store) dial() (*grpc.ClientConn, error) {
	return grpc.NewClient(s.group.Members[0].Client,
		grpc.WithTransportCredentials(s.group.Credentials),
		grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
}

// check sends the request of a row, and prints the result. Above the promised size it allows a refusal.
func (s *store) check(ctx context.Context, r row, size int) error {
	name := fmt.Sprintf("%4d MiB, %s, %d", s.memory, r.name, size)
	began := time.Now()
	err := s.explain(ctx, s.try(ctx, r, size))
	if err == nil {
		fmt.Printf("%s: served in %v\n", name, time.Since(began).Round(time.Millisecond))
		return nil
	}
	fmt.Printf("%s: %.200s\n", name, strings.ReplaceAll(err.Error(), "\n", "; "))

	namesLimit := strings.Contains(err.Error(), "memory limit")
	tooManyWatchers := s.data == data{} && strings.Contains(err.Error(), "too many requests")
	if size > s.promised && (namesLimit || tooManyWatchers) {
		return nil
	}
	return fmt.Errorf("%s: %w", name, err)
}

// try sends the request of a row, and returns why it was not served.
func (s *store) try(ctx context.Context, r row, size int) error {
	ctx, cancel := context.WithTimeout(ctx, serveLimit)
	defer cancel()

	if err := r.request(ctx, s, size); err != nil {
		return err
	}
	_, err := pb.NewKVClient(s.conn).Put(ctx, &pb.PutRequest{Key: []byte("still serving")})
	return err
}

// explain returns the exit of a member in place of the error that it has caused.
func (s *store) explain(ctx context.Context, err error) error {
	if err != nil { // the connections of a process close before its exit is reported
		await(ctx, 500*time.Millisecond, func() bool { return s.group.Ended() != nil })
	}
	return cmp.Or(s.group.Ended(), err)
}

// fill adds keys until there are size of them.
func (s *store) fill(ctx context.Context, size int) error {
	if s.data.valueBytes == 0 {
		return nil
	}

	var lease int64
	if s.data.leased {
		lease = storedLease
	}
	if s.data.leased && s.keys == 0 {
		_, err := pb.NewLeaseClient(s.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 86_400})
		if err != nil {
			return err
		}
	}

	// Transactions save time.
	each := min(128, 50_000/s.data.valueBytes)
	writers, writing := errgroup.WithContext(ctx)
	writers.SetLimit(16)

	for first := s.keys; first < size && writing.Err() == nil; first += each {
		writers.Go(func() error { return s.put(writing, first, min(each, size-first), lease) })
	}
	if err := writers.Wait(); err != nil {
		return err
	}
	s.keys = size

	response, err := pb.NewKVClient(s.conn).Put(ctx, &pb.PutRequest{Key: []byte("filled")})
	s.revision = response.GetHeader().GetRevision() - 1
	return err
}

// put writes count keys from first on. Their values are random bytes, which the store cannot compress.
func (s *store) put(ctx context.Context, first, count int, lease int64) error {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], uint64(first))
	random := rand.NewChaCha8(seed)

	txn := tree([]int{count}, func(n int) *pb.RequestOp {
		value := make([]byte, s.data.valueBytes)
		_, _ = random.Read(value) // it never fails
		return putOp(&pb.PutRequest{Key: podKey(first + n), Value: value, Lease: lease})
	})

	ctx, cancel := context.WithTimeout(ctx, serveLimit)
	defer cancel()
	_, err := pb.NewKVClient(s.conn).Txn(ctx, txn)
	return err
}
