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
	// attemptTimeout is above the 7 s after which a member gives up a request itself.
	attemptTimeout = 15 * time.Second
	// retryPeriod outlasts an election, or the restart of a member.
	retryPeriod = 30 * time.Second

	// A page has at most maxPageKeys and maxPageBytes, or one key of any size. Pages stop growing well below that
	// size, at fullPageBytes, so that uneven values rarely cause a rejected response.
	maxPageKeys   = 1024
	maxPageBytes  = 1 << 20
	fullPageBytes = 256 << 10
)

// Cluster is a connection to Raftsman or etcd.
type Cluster struct {
	// Name stands for the cluster in messages.
	Name string
	Conn grpc.ClientConnInterface
	// Args select the cluster in a suggested command line. They are empty if flags select it.
	Args []string
}

// store is the part of a cluster below a prefix.
type store struct {
	name       string
	kv         pb.KVClient
	watch      pb.WatchClient
	prefix     string
	start, end []byte

	// These are from the time of open.
	clusterID uint64
	revision  int64
	keys      int64
}

// open does not retry, so that a wrong address or certificate is reported at once.
func open(ctx context.Context, c Cluster, prefix string) (*store, error) {
	s := &store{
		name:   c.Name,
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

// read fails with the code ResourceExhausted if a response for several keys exceeds maxPageBytes.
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

// retry repeats a request after temporary errors. A failed attempt may have been executed.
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

// withRemedy adds to the error of a request what the user can do about it.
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

// cursor reads one state of a store in the order of keys.
type cursor struct {
	store *store
	// revision 0 reads each page at the newest revision.
	revision int64
	// ifCompacted is the remedy for a compacted revision.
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

// fill reads a page if the last page is used up. Afterwards the page is empty only at the end.
//
// A request can limit only the number of keys, not their size. So the limit doubles while pages are small. If large
// values follow, gRPC rejects the response by its length without reading it, and the limit begins again at 1.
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

// take moves past a key and returns its version. It returns nil if the cursor is at another key.
func (c *cursor) take(key []byte) *mvccpb.KeyValue {
	if len(c.page) == 0 || !bytes.Equal(c.page[0].Key, key) {
		return nil
	}

	version := c.page[0]
	c.page = c.page[1:]
	return version
}

// lowestKey returns the next key of any of the cursors, or nil if all are at their end.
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
