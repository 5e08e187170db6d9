package revert

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/wait"
)

const (
	// attemptTimeout limits each attempt. It exceeds the 7 s after which a member times out a request itself.
	attemptTimeout = 15 * time.Second
	// retryPeriod is long enough for an election or a member restart.
	retryPeriod = 30 * time.Second
)

// Cluster is a connection to Raftsman or etcd.
type Cluster struct {
	// Name identifies the cluster in messages.
	Name string
	Conn grpc.ClientConnInterface
	// Args are the arguments that select the cluster in suggested commands. Args is empty if flags select the cluster.
	Args []string
	// Restore restores a state from the cluster's archive into a temporary copy. It is nil if that is impossible.
	Restore func(context.Context, Point) (Copy, error)
}

// store gives access to a cluster.
type store struct {
	name  string
	conn  grpc.ClientConnInterface
	kv    pb.KVClient
	watch pb.WatchClient
	// firstKey is a selected key, which the user may therefore read. It need not exist.
	firstKey string

	// These fields describe the cluster at the time of open.
	clusterID uint64
	revision  int64
}

// open reads the cluster's ID and its revision. It does not retry, so that a wrong address or certificate is reported
// immediately.
func open(ctx context.Context, c Cluster, selected *selection) (*store, error) {
	s := &store{
		name:     c.Name,
		conn:     c.Conn,
		kv:       pb.NewKVClient(c.Conn),
		watch:    pb.NewWatchClient(c.Conn),
		firstKey: selected.ranges(nil)[0].start,
	}

	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	r, err := s.kv.Range(ctx, &pb.RangeRequest{Key: []byte(s.firstKey), CountOnly: true})
	if err != nil {
		return nil, fmt.Errorf("read from %s: %w", s.name, withRemedy(err))
	}

	s.clusterID = r.GetHeader().GetClusterId()
	s.revision = r.GetHeader().GetRevision()
	return s, nil
}

// rangeOf sends a Range request with retries. If request.Limit is greater than 1 and the response exceeds
// maxPageBytes, it fails with the code ResourceExhausted.
func (s *store) rangeOf(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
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
func retry[R any](ctx context.Context, request func(context.Context) (R, error)) (none R, _ error) {
	began := time.Now()
	for range wait.Backoff(ctx, 20*time.Millisecond, time.Second) {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		response, err := request(attempt)
		cancel()
		if !isTemporary(err) || time.Since(began) > retryPeriod {
			return response, err
		}
	}
	return none, ctx.Err()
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
