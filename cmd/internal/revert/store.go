package revert

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// attemptTimeout limits each attempt. It exceeds the 7 s after which a member times out a request itself.
	attemptTimeout = 15 * time.Second
	// retryPeriod is long enough for an election or a member restart.
	retryPeriod = 30 * time.Second

	// Keys are read in pages. A page has at most maxPageKeys keys and maxPageBytes bytes, except that a page with a
	// single key may have any size. The key limit stops growing once a page reaches fullPageBytes, well below the
	// maximum, so that variations in value size rarely make a response too large.
	maxPageKeys   = 1024
	maxPageBytes  = 1 << 20
	fullPageBytes = 256 << 10
)

// Cluster is a connection to Raftsman or etcd.
type Cluster struct {
	// Name identifies the cluster in messages.
	Name string
	Conn grpc.ClientConnInterface
	// Args are the arguments that select the cluster in suggested commands. Args is empty if flags select the cluster.
	Args []string
}

// store gives access to a cluster's keys under one prefix.
type store struct {
	name       string
	conn       grpc.ClientConnInterface
	kv         pb.KVClient
	watch      pb.WatchClient
	prefix     string
	start, end []byte

	// These fields describe the cluster at the time of open.
	clusterID uint64
	revision  int64
	keys      int64
}

// open reads the cluster's ID, its revision and the number of keys under the prefix. It does not retry, so that a wrong
// address or certificate is reported immediately.
func open(ctx context.Context, c Cluster, prefix string) (*store, error) {
	s := &store{
		name:   c.Name,
		conn:   c.Conn,
		kv:     pb.NewKVClient(c.Conn),
		watch:  pb.NewWatchClient(c.Conn),
		prefix: prefix,
		start:  []byte(cmp.Or(prefix, "\x00")),
		end:    []byte(clientv3.GetPrefixRangeEnd(prefix)),
	}

	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	r, err := s.kv.Range(ctx, &pb.RangeRequest{Key: s.start, RangeEnd: s.end, CountOnly: true})
	if err != nil {
		return nil, fmt.Errorf("read %q from %s: %w", prefix, s.name, withRemedy(err))
	}

	s.clusterID = r.GetHeader().GetClusterId()
	s.revision = r.GetHeader().GetRevision()
	s.keys = r.GetCount()
	return s, nil
}

// read sends a Range request with retries. If request.Limit is greater than 1 and the response exceeds maxPageBytes, it
// fails with the code ResourceExhausted.
func (s *store) read(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	maxBytes := math.MaxInt32
	if request.Limit > 1 {
		maxBytes = maxPageBytes
	}

	r, err := retry(ctx, func(ctx context.Context) (*pb.RangeResponse, error) {
		return s.kv.Range(ctx, request, grpc.MaxCallRecvMsgSize(maxBytes))
	})
	if err == nil && r.GetHeader().GetClusterId() != s.clusterID {
		return nil, errors.New("two different clusters have answered: specify only the members of one cluster")
	}
	return r, err
}

// retry retries the request after temporary errors, for up to retryPeriod. The request must be safe to repeat, because
// a failed attempt may still have been executed.
func retry[R any](ctx context.Context, request func(context.Context) (R, error)) (R, error) {
	began := time.Now()
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		response, err := request(attempt)
		cancel()
		if !isTemporary(err) || time.Since(began) > retryPeriod {
			return response, err
		}

		select {
		case <-ctx.Done():
			return response, ctx.Err()
		case <-time.After(pause):
		}
	}
}

func isTemporary(err error) bool {
	code := status.Code(err)
	overloaded := errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests)
	return code == codes.Unavailable || code == codes.DeadlineExceeded || overloaded
}

// withRemedy adds advice for the user to a request error.
func withRemedy(err error) error {
	switch {
	case errors.Is(err, rpctypes.ErrGRPCPermissionDenied), errors.Is(err, rpctypes.ErrGRPCUserEmpty):
		return fmt.Errorf("%w: use the credentials of a user who may read and write the whole prefix",
			rpctypes.Error(err))
	case errors.Is(err, rpctypes.ErrGRPCNoSpace):
		return fmt.Errorf("%w: add space, but do not compact the revision that you are reverting to",
			rpctypes.Error(err))
	case errors.Is(err, rpctypes.ErrGRPCCorrupt):
		return fmt.Errorf("%w: an alarm has frozen the cluster; after a migration, use the new cluster",
			rpctypes.Error(err))
	case isTemporary(err):
		return fmt.Errorf("%w: check the address, the certificates and the status of the cluster", err)
	}
	return err
}

// cursor iterates over the store's keys at one revision, in key order.
type cursor struct {
	store *store
	// revision is the revision to read. If it is 0, each page is read at the latest revision.
	revision int64
	// ifCompacted is the advice to give if the revision has been compacted.
	ifCompacted string

	page  []*mvccpb.KeyValue
	next  []byte // the start of the next page; nil after the last page
	limit int64
}

func (s *store) cursor(revision int64, ifCompacted string) *cursor {
	return &cursor{
		store:       s,
		revision:    revision,
		ifCompacted: ifCompacted,
		next:        s.start,
		limit:       1,
	}
}

// fill reads the next page if the current one is used up. Afterwards, c.page is empty only if no keys are left.
//
// A Range request can limit the number of keys, but not their size. The limit therefore starts at 1, and doubles as
// long as the pages are small. If large values follow, gRPC rejects the response based on its length, without reading
// it, and the limit restarts at 1.
func (c *cursor) fill(ctx context.Context) error {
	for len(c.page) == 0 && c.next != nil {
		r, err := c.store.read(ctx, &pb.RangeRequest{
			Key:      c.next,
			RangeEnd: c.store.end,
			Revision: c.revision,
			Limit:    c.limit,
		})
		switch {
		case status.Code(err) == codes.ResourceExhausted && c.limit > 1:
			c.limit = 1
			continue
		case errors.Is(err, rpctypes.ErrGRPCCompacted):
			return fmt.Errorf("revision %d of %s is compacted: %s", c.revision, c.store.name, c.ifCompacted)
		case err != nil:
			return fmt.Errorf("read from %s: %w", c.store.name, withRemedy(err))
		}

		c.page = r.Kvs
		c.next = nil
		if r.More && len(r.Kvs) > 0 {
			c.next = slices.Concat(r.Kvs[len(r.Kvs)-1].Key, []byte{0})
		}
		if proto.Size(r) < fullPageBytes {
			c.limit = min(2*c.limit, maxPageKeys)
		}
	}
	return nil
}

// take returns the key's version and advances the cursor. If the cursor is not at that key, it returns nil.
func (c *cursor) take(key []byte) *mvccpb.KeyValue {
	if len(c.page) == 0 || !bytes.Equal(c.page[0].Key, key) {
		return nil
	}

	version := c.page[0]
	c.page = c.page[1:]
	return version
}

// lowestKey returns the smallest key that any of the cursors is at, or nil if all of them are exhausted.
func lowestKey(ctx context.Context, cursors ...*cursor) (key []byte, err error) {
	for _, c := range cursors {
		if err := c.fill(ctx); err != nil {
			return nil, err
		}
		if len(c.page) > 0 && (key == nil || bytes.Compare(c.page[0].Key, key) < 0) {
			key = c.page[0].Key
		}
	}
	return key, nil
}
