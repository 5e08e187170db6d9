package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
)

// A client renews all its leases on one stream, and each renewal needs a round trip to a quorum. So the requests that
// arrive during one round share the next round. With 60 ms between the members, a stream on a follower then renews
// thousands of leases in a round instead of one.

const (
	// maxKeepAliveBatch bounds the requests of one stream that wait for the next round. Their IDs take 64 KiB.
	maxKeepAliveBatch = 8192
	// maxReadAhead bounds them for all streams of a member, to 2 MiB. Beyond it, each stream may still have one waiting
	// request, so that other streams cannot stop its renewals.
	maxReadAhead = 32 * maxKeepAliveBatch
)

// LeaseKeepAlive renews leases, and responds in the order of the requests.
func (s *leaseServer) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	if err := s.services.Serving(); err != nil {
		return err
	}

	ctx := stream.Context()
	toLeader := &leaderStream{open: &s.leader.renewing}
	defer toLeader.close()

	batches := make(chan []int64)
	failed := make(chan error, 1)
	go func() { failed <- s.receiveKeepAlives(stream, batches) }()

	earlier := s.failed.Load()
	for {
		select {
		case ids := <-batches:
			if err := s.keepAlive(stream, toLeader, ids, earlier); err != nil {
				return err
			}
			earlier = nil
		case err := <-failed:
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.stopping(ctx):
			return outcome.ErrStopped
		}
	}
}

// receiveKeepAlives passes on the leases of a stream's requests: in each batch those that have arrived since the last
// batch was taken. After the last batch it returns the error with which the stream has ended.
func (s *leaseServer) receiveKeepAlives(stream pb.Lease_LeaseKeepAliveServer, batches chan<- []int64) error {
	ctx := stream.Context()
	requests := make(chan int64)
	var ended error
	go func() { // Recv cannot be part of a select
		defer close(requests)
		for {
			r, err := stream.Recv()
			if err != nil {
				ended = err
				return
			}
			select {
			case requests <- r.GetID():
			case <-ctx.Done():
				return
			}
		}
	}()

	var batch []int64
	defer func() { s.readAhead.Add(-int64(len(batch))) }()
	for open := true; open || len(batch) > 0; {
		// A nil channel disables its case: an empty batch is not offered, and a full batch takes no more requests.
		in, out := requests, batches
		if len(batch) == 0 {
			out = nil
		} else if !open || len(batch) == maxKeepAliveBatch || s.readAhead.Load() >= maxReadAhead {
			in = nil
		}

		select {
		case id, ok := <-in:
			open = ok
			if ok {
				batch = append(batch, id)
				s.readAhead.Add(1)
			}
		case out <- batch:
			s.readAhead.Add(-int64(len(batch)))
			batch = nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return cmp.Or(ended, context.Cause(ctx))
}

// keepAlive renews a batch of leases and responds. The header is created before the renewal. In the other order, a
// lease could be renewed at revision 7 and revoked at 8, and the response would report it as alive at 8.
func (s *leaseServer) keepAlive(
	stream pb.Lease_LeaseKeepAliveServer,
	toLeader *leaderStream,
	ids []int64,
	earlier *failedRenewal,
) error {
	s.services.extendToken(stream.Context())

	before := header(s.services, s.services.Header().Revision)
	ttls, failure := s.renewInTime(stream.Context(), toLeader, ids, earlier)

	// A follower needs only the TTL. The rest would multiply the bytes, and with them the round trips of a batch.
	forwarded := intercept.FromMember(stream.Context())
	for i, ttl := range ttls {
		response := &pb.LeaseKeepAliveResponse{TTL: ttl}
		if !forwarded {
			response.Header = before
			response.ID = ids[i]
		}
		if err := stream.Send(response); err != nil {
			return err
		}
	}
	return failure
}

const (
	// minRenewalTime is the time that every renewal gets. It has its own connection to the leader, which may work while
	// the member's other connections wait for a lost packet. TCP sends a packet again after 200 ms.
	minRenewalTime = 250 * time.Millisecond
	// lateRenewalTime is the wait after which a resumable stream may end. An unhealthy member keeps the streams whose
	// renewals are faster, because a client with a single endpoint could not open another stream. The member needs at
	// least as long to notice a fault, so this wait does not raise the TTL that is needed to outlast one.
	lateRenewalTime = 2 * time.Second
)

// failedRenewal is the longest renewal that has failed during a fault. A client often reopens its stream at the same
// member, and its leases would not survive the same wait again.
type failedRenewal struct {
	fault  context.Context // the result of Services.LeaderLost, which is different for each fault
	waited time.Duration
}

// exceeds reports whether a renewal has failed during this fault after at least this wait. f may be nil.
func (f *failedRenewal) exceeds(fault context.Context, wait time.Duration) bool {
	return f != nil && f.fault == fault && f.waited >= wait
}

// renewInTime is renewOrForward, but fails early where waiting would lose a lease that another member can renew. For
// the first renewal of a stream, earlier is the failure that was known when the stream was opened. Otherwise it is nil.
func (s *leaseServer) renewInTime(
	ctx context.Context,
	toLeader *leaderStream,
	ids []int64,
	earlier *failedRenewal,
) ([]int64, error) {
	if intercept.FromMember(ctx) { // that member decides for its client
		return s.renewOrForward(ctx, toLeader, ids)
	}

	s.leader.connectToSuccessors()

	began := time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	slow := time.AfterFunc(minRenewalTime, func() { cancel(s.awaitReasonToMove(ctx, ids, earlier)) })
	defer slow.Stop()

	ttls, err := s.renewOrForward(ctx, toLeader, ids)
	if err == nil {
		return ttls, nil
	}

	fault := s.services.LeaderLost()
	waited := time.Since(began)
	if fault.Err() != nil && !s.failed.Load().exceeds(fault, waited) {
		s.failed.Store(&failedRenewal{fault: fault, waited: waited})
	}
	return ttls, cmp.Or(context.Cause(ctx), err)
}

// awaitReasonToMove is called when a renewal has taken minRenewalTime. It waits until the client should try another
// member, and returns the error for it. It returns nil when ctx ends.
func (s *leaseServer) awaitReasonToMove(ctx context.Context, ids []int64, earlier *failedRenewal) error {
	after := func(wait time.Duration) <-chan time.Time {
		if earlier.exceeds(s.services.LeaderLost(), wait) {
			return time.After(0)
		}
		return time.After(wait - minRenewalTime)
	}

	// A client that does not reopen its stream would lose its leases with it. So unless the client is known to resume,
	// the renewal gets the whole request timeout, as on etcd. The exception is a stream that was opened after another
	// renewal had timed out, when the gate is about to reject new streams anyway.
	timeout := s.services.RequestTimeout()
	overdue := after(timeout)
	var late <-chan time.Time
	if intercept.ResumesStreams(ctx) {
		late = after(lateRenewalTime)
	}

	elsewhere := fmt.Errorf("no leader confirms the renewal in time: %w", outcome.ErrUseOtherMember)
	var leaderLost, rejected <-chan struct{}
	for {
		select {
		case <-late:
			rejected = s.services.RejectsRenewals().Done()

			// Clients renew after a third of the TTL, and a member sends them away after a request timeout. With 7 s,
			// a lease of 10 s has expired by then. A lease of twice the timeout leaves its client 2 s to move.
			if s.services.HasShorterTTL(ids, 2*timeout) {
				leaderLost = s.services.LeaderLost().Done()
			}
		case <-overdue:
			leaderLost = s.services.LeaderLost().Done()
		case <-leaderLost:
			return elsewhere
		case <-rejected:
			return elsewhere
		case <-s.stopping(ctx): // the answer may not arrive before the member exits
			return outcome.ErrStopped
		case <-ctx.Done():
			return nil
		}
	}
}

// stopping returns a channel that is closed when a stream must end because the member stops. Over HTTP, a stream
// usually is one request, which a member that stops still answers. Its server ends the others.
func (s *leaseServer) stopping(ctx context.Context) <-chan struct{} {
	if admission.HTTPCallOf(ctx) != nil {
		return nil
	}
	return s.services.Stopping()
}

// renewOrForward is Leases.Renew on any member. An attempt that fails may have renewed the first leases, and the next
// attempt continues after them.
func (s *leaseServer) renewOrForward(ctx context.Context, toLeader *leaderStream, ids []int64) ([]int64, error) {
	var ttls []int64
	collect := func(more []int64, err error) ([]int64, error) {
		ttls = append(ttls, more...)
		return ttls, err
	}

	local := func() ([]int64, error) { return collect(s.renew(ctx, ids[len(ttls):])) }
	remote := func(ctx context.Context, conn *grpc.ClientConn) ([]int64, error) {
		return collect(toLeader.renew(ctx, conn, ids[len(ttls):]))
	}
	return serveOrForward(ctx, s.leader, repeatable, local, remote)
}

// renew is Leases.Renew for the leases before the first lease that the caller may not renew.
func (s *leaseServer) renew(ctx context.Context, ids []int64) ([]int64, error) {
	var refusal error
	for i, id := range ids {
		if refusal = s.authorize(ctx, auth.Write, id); refusal != nil {
			ids = ids[:i]
			break
		}
	}
	if len(ids) == 0 {
		return nil, refusal
	}

	// After a leader change, the read round would wait for the next leader, and then show that this member follows.
	leaderCtx, _ := s.services.Leader()
	roundCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(leaderCtx, cancel)()

	ttls, err := s.services.Renew(roundCtx, ids)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		err = outcome.ErrNotLeader
	}
	return ttls, cmp.Or(err, refusal)
}

// maxKeptStreams is how many streams to the leader stay open between renewals. Others are opened for each renewal. All
// forwarded requests share one connection, on which the leader allows as few as 1,500 streams.
const maxKeptStreams = 512

// leaderStream is a stream of keep-alives to the leader, opened for a client of a member that does not lead.
type leaderStream struct {
	open   *atomic.Int64    // how many this member has
	conn   *grpc.ClientConn // nil before the first renewal, and after an error
	ctx    context.Context  // of the stream, which outlives the individual requests
	cancel context.CancelFunc
	stream pb.Lease_LeaseKeepAliveClient
}

// renew is Leases.Renew on the leader. If ctx ends first, the stream is canceled.
func (l *leaderStream) renew(ctx context.Context, conn *grpc.ClientConn, ids []int64) (ttls []int64, err error) {
	// Another connection means another leader. The new stream keeps the values of ctx, which name the caller, but ends
	// with ctx only during this call: the next batch uses the stream again.
	if l.conn != conn {
		l.close()
		l.open.Add(1)
		l.conn = conn
		l.ctx, l.cancel = context.WithCancel(context.WithoutCancel(ctx))
	}
	defer context.AfterFunc(ctx, l.cancel)()
	defer func() {
		if err != nil || l.open.Load() > maxKeptStreams {
			l.close()
		}
	}()

	if l.stream == nil {
		if l.stream, err = pb.NewLeaseClient(conn).LeaseKeepAlive(l.ctx); err != nil {
			return nil, err
		}
	}

	// The leader stops reading while its responses are not read, so both happen at the same time. A Send that fails
	// ends the stream, and Recv returns the reason.
	var sending sync.WaitGroup
	sending.Go(func() {
		for _, id := range ids {
			if l.stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) != nil {
				return
			}
		}
	})

	for range ids {
		response, err := l.stream.Recv()
		if err != nil {
			sending.Wait()
			return ttls, err
		}
		ttls = append(ttls, response.GetTTL())
	}

	sending.Wait()
	return ttls, nil
}

func (l *leaderStream) close() {
	if l.conn != nil {
		l.cancel()
		l.open.Add(-1)
	}
	*l = leaderStream{open: l.open}
}
