package revert

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Keys are read in pages. A page has at most maxPageKeys keys and maxPageBytes bytes, except that a page with a single
// key may have any size. The key limit stops growing once a page reaches fullPageBytes, well below the maximum, so that
// variations in value size rarely make a response too large.
const (
	maxPageKeys   = 1024
	maxPageBytes  = 1 << 20
	fullPageBytes = 256 << 10
)

// errCompacted is wrapped by the errors about a state that the cluster's history no longer has.
var errCompacted = errors.New("is compacted")

// state gives access to a store's keys at one revision.
type state struct {
	*store
	// revision is the revision to read. If it is 0, each request reads the latest revision.
	revision int64
	// ifCompacted is the advice to give if the revision has been compacted.
	ifCompacted string
}

func (s *store) at(revision int64, ifCompacted string) state { return state{s, revision, ifCompacted} }

// read sends a Range request for the state's revision. Its errors include advice.
func (s state) read(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	request.Revision = s.revision
	r, err := s.rangeOf(ctx, request)
	switch {
	case errors.Is(err, rpctypes.ErrGRPCCompacted):
		return nil, fmt.Errorf("revision %d of %s %w: %s", s.revision, s.name, errCompacted, s.ifCompacted)
	case err != nil:
		return nil, fmt.Errorf("read from %s: %w", s.name, withRemedy(err))
	}
	return r, nil
}

// get returns a key's version, or nil if the key does not exist.
func (s state) get(ctx context.Context, key string) (*mvccpb.KeyValue, error) {
	r, err := s.read(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0], nil
}

// count returns the number of keys in the ranges.
func (s state) count(ctx context.Context, ranges []keyRange) (keys int64, _ error) {
	for _, r := range ranges {
		counted, err := s.read(ctx, &pb.RangeRequest{Key: []byte(r.start), RangeEnd: []byte(r.end), CountOnly: true})
		if err != nil {
			return 0, err
		}
		keys += counted.Count
	}
	return keys, nil
}

// cursor iterates over some keys of a state, in key order.
type cursor struct {
	state state
	// ranges holds the keys that remain after page.
	ranges []keyRange
	page   []*mvccpb.KeyValue
	limit  int64
}

func (s state) cursor(ranges []keyRange) *cursor {
	return &cursor{state: s, ranges: slices.Clone(ranges), limit: 1}
}

// fill reads the next page if the current one is used up. Afterwards, c.page is empty only if no keys are left.
//
// A Range request can limit the number of keys, but not their size. The limit therefore starts at 1, and doubles as
// long as the pages are small. If large values follow, gRPC rejects the response based on its length, without reading
// it, and the limit restarts at 1.
func (c *cursor) fill(ctx context.Context) error {
	for len(c.page) == 0 && len(c.ranges) > 0 {
		rest := &c.ranges[0]
		request := &pb.RangeRequest{Key: []byte(rest.start), RangeEnd: []byte(rest.end), Limit: c.limit}
		r, err := c.state.read(ctx, request)
		if status.Code(err) == codes.ResourceExhausted && c.limit > 1 {
			c.limit = 1
			continue
		}
		if err != nil {
			return err
		}

		c.page = r.Kvs
		if r.More && len(r.Kvs) > 0 {
			rest.start = singleKey(string(r.Kvs[len(r.Kvs)-1].Key)).end
		} else {
			c.ranges = c.ranges[1:]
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
