package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/etcdapi/forwarding"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
)

// This file serves lease renewals. A client renews all its leases on one stream, and each renewal needs a round trip to
// a quorum, in which the leader confirms its leadership. The requests that arrive during one round are therefore
// batched into the next round; see keepalive_queue.go. With 60 ms of latency between the members, a stream on a
// follower can then renew thousands of leases per round instead of one.
//
// A follower forwards each batch to the leader; see forwarding.Forwarder. If this member loses contact with the leader,
// it ends the stream early enough for the client to renew its leases through another member; see renewInTime.
//
// The member's gate (package gate) tracks such faults, and eventually rejects new streams so that clients fail over. It
// provides two contexts, each of which is canceled while its condition holds: Services.LeaderLost and
// Services.RejectsRenewals.

// LeaseKeepAlive renews leases, and responds in the order of the requests.
func (s *leaseServer) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	if err := s.services.Serving(); err != nil {
		return err
	}

	ctx := stream.Context()
	toLeader := s.leader.NewForwarder()
	defer toLeader.Close()

	queue := newRenewalQueue(&s.readAhead)
	defer queue.close()
	go receiveKeepAlives(stream, queue)

	// s.failed records the last renewal that failed on any stream. The client may have opened this stream because of
	// that failure, so the first batch does not repeat the same futile wait; see failedRenewal.
	earlier := s.failed.Load()
	for {
		select {
		case <-queue.ready:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.stopping(ctx):
			return outcome.ErrStopped
		}

		ids, ended := queue.take()
		if len(ids) > 0 {
			if err := s.keepAlive(stream, toLeader, ids, earlier); err != nil {
				return err
			}
			earlier = nil
		}

		if errors.Is(ended, io.EOF) {
			return nil
		}
		if ended != nil {
			return ended
		}
	}
}

// receiveKeepAlives adds the stream's requests to the queue, until the stream ends or the queue is closed.
func receiveKeepAlives(stream pb.Lease_LeaseKeepAliveServer, queue *renewalQueue) {
	for {
		r, err := stream.Recv()
		if err != nil {
			queue.end(err)
			return
		}
		if !queue.add(r.GetID()) {
			return
		}
	}
}

// keepAlive renews a batch of leases and sends the responses. It creates the header before the renewal. In the other
// order, a lease could be renewed at revision 7 and revoked at revision 8, and the response would report it as alive at
// revision 8.
func (s *leaseServer) keepAlive(
	stream pb.Lease_LeaseKeepAliveServer,
	toLeader *forwarding.Forwarder,
	ids []int64,
	earlier *failedRenewal,
) error {
	s.services.extendToken(stream.Context())

	before := header(s.services, s.services.Header().Revision)
	ttls, failure := s.renewInTime(stream.Context(), toLeader, ids, earlier)

	// A forwarding follower needs only the TTL. The other fields would multiply the size of a batch, and so the number
	// of TCP round trips that it takes.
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
	// minRenewalTime is how long every renewal may take before the client is told to fail over. Renewals use their own
	// connection to the leader, which may work while the member's other connections are waiting for a lost packet. TCP
	// retransmits after 200 ms.
	minRenewalTime = 250 * time.Millisecond
	// lateRenewalTime is how long a renewal must have waited before the stream is ended, if the client is known to
	// reopen streams. Even an unhealthy member keeps streams whose renewals are faster than this, because a client with
	// a single endpoint could not open another stream. The member needs at least this long to detect a fault, so the
	// wait does not increase the TTL that a lease needs to survive a fault.
	lateRenewalTime = 2 * time.Second
)

// failedRenewal records the longest wait of any renewal that failed during the current fault. A client often reopens
// its stream on the same member, and its leases would not survive the same wait a second time. The first renewal on a
// new stream therefore skips the waits that have already proved futile.
//
// For example, the leader is lost, and the renewal of a short lease fails after lateRenewalTime. The client reconnects
// to this member. Its next renewal then fails after only minRenewalTime, which leaves it time to try another member.
type failedRenewal struct {
	fault  context.Context // identifies the fault; Services.LeaderLost returns a new context for each fault
	waited time.Duration
}

// exceeds reports whether a renewal failed during the given fault after waiting at least that long. f may be nil.
func (f *failedRenewal) exceeds(fault context.Context, wait time.Duration) bool {
	return f != nil && f.fault == fault && f.waited >= wait
}

// renewInTime is like renewOrForward, but fails early if waiting longer would lose a lease that the client could renew
// through another member. earlier is nil except for a stream's first batch, where it is the last failure from before
// the stream was opened, if there was one.
func (s *leaseServer) renewInTime(
	ctx context.Context,
	toLeader *forwarding.Forwarder,
	ids []int64,
	earlier *failedRenewal,
) ([]int64, error) {
	if intercept.FromMember(ctx) { // the forwarding member decides when its client should fail over
		return s.renewOrForward(ctx, toLeader, ids)
	}

	s.leader.ConnectToSuccessors()

	// If the renewal is still running after minRenewalTime, awaitFailover starts on the timer's goroutine. When it
	// decides that the client should fail over, its error cancels the renewal and becomes the result.
	began := time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	slow := time.AfterFunc(minRenewalTime, func() { cancel(s.awaitFailover(ctx, ids, earlier)) })
	defer slow.Stop()

	ttls, err := s.renewOrForward(ctx, toLeader, ids)
	if err == nil {
		return ttls, nil
	}

	// If the leader is currently lost, record how long this renewal has waited in vain, unless another has waited
	// longer.
	fault := s.services.LeaderLost()
	waited := time.Since(began)
	if fault.Err() != nil && !s.failed.Load().exceeds(fault, waited) {
		s.failed.Store(&failedRenewal{fault: fault, waited: waited})
	}
	return ttls, cmp.Or(context.Cause(ctx), err)
}

// awaitFailover is called when a renewal has already taken minRenewalTime. It waits until the client should try another
// member, and returns the error that ends the stream. It returns nil if ctx ends first.
//
// Ending the stream can save a lease, but only if the client opens a new stream. The rule therefore depends on the
// client. The stream ends once the renewal has waited long enough and the condition holds:
//
//	client                         has waited        condition
//	reopens streams                lateRenewalTime   this member rejects new keep-alive streams
//	the same, with a short lease   lateRenewalTime   this member has lost the leader
//	any                            request timeout   this member has lost the leader
func (s *leaseServer) awaitFailover(ctx context.Context, ids []int64, earlier *failedRenewal) error {
	// after returns a channel that fires once the renewal has waited for the given total time. It fires immediately if
	// an earlier renewal has already waited that long in vain.
	after := func(wait time.Duration) <-chan time.Time {
		if earlier.exceeds(s.services.LeaderLost(), wait) {
			return time.After(0)
		}
		return time.After(wait - minRenewalTime)
	}

	// A client that does not reopen its stream loses its leases when the stream ends. Unless the client is known to
	// reopen streams, the renewal therefore gets the whole request timeout, as in etcd. Only if an earlier renewal has
	// already timed out during this fault does overdue fire at once. The gate is then about to reject new streams
	// anyway.
	timeout := s.services.RequestTimeout()
	overdue := after(timeout)
	var late <-chan time.Time
	if intercept.ResumesStreams(ctx) {
		late = after(lateRenewalTime)
	}

	elsewhere := fmt.Errorf("no leader confirms the renewal in time: %w", outcome.ErrUseOtherMember)
	// These channels stay nil, which disables their cases, until the renewal is late or overdue.
	var leaderLost, rejected <-chan struct{}
	for {
		select {
		case <-late:
			rejected = s.services.RejectsRenewals().Done()

			// The gate rejects new streams only after one request timeout, which is too late for a short lease. Clients
			// renew after a third of the TTL, so a 10 s lease has 6.7 s left, less than a timeout of 7 s. A lease is
			// therefore short if its TTL is below twice the timeout. At 14 s, it has 9.3 s left, which leaves the
			// client 2 s to reach another member.
			if s.services.HasShorterTTL(ids, 2*timeout) {
				leaderLost = s.services.LeaderLost().Done()
			}
		case <-overdue:
			leaderLost = s.services.LeaderLost().Done()
		case <-leaderLost:
			return elsewhere
		case <-rejected:
			return elsewhere
		case <-s.stopping(ctx): // the leader's response may not arrive before this member exits
			return outcome.ErrStopped
		case <-ctx.Done():
			return nil
		}
	}
}

// stopping returns a channel that is closed when the stream must end because the member is stopping. It returns nil for
// a stream over HTTP. Such a stream usually carries a single request, which a stopping member should still answer, and
// the HTTP server ends any longer streams.
func (s *leaseServer) stopping(ctx context.Context) <-chan struct{} {
	if admission.HTTPCallOf(ctx) != nil {
		return nil
	}
	return s.services.Stopping()
}

// renewOrForward renews leases on this member if it is the leader, and otherwise on the leader. A failed attempt may
// have renewed a prefix of the leases, in which case the next attempt continues with the rest.
func (s *leaseServer) renewOrForward(
	ctx context.Context,
	toLeader *forwarding.Forwarder,
	ids []int64,
) ([]int64, error) {
	var ttls []int64
	collect := func(more []int64, err error) ([]int64, error) {
		ttls = append(ttls, more...)
		return ttls, err
	}

	local := func() ([]int64, error) { return collect(s.renew(ctx, ids[len(ttls):])) }
	remote := func(ctx context.Context, conn *grpc.ClientConn) ([]int64, error) {
		return collect(toLeader.Renew(ctx, conn, ids[len(ttls):]))
	}
	return forwarding.ServeOrForward(ctx, s.leader, forwarding.Repeatable, local, remote)
}

// renew renews leases on this member. It stops at the first lease that the caller is not permitted to renew.
func (s *leaseServer) renew(ctx context.Context, ids []int64) ([]int64, error) {
	var denied error
	for i, id := range ids {
		if denied = s.authorize(ctx, auth.Write, id); denied != nil {
			ids = ids[:i]
			break
		}
	}
	if len(ids) == 0 {
		return nil, denied
	}

	// Cancel the renewal if the leader changes. Otherwise its ReadIndex round would wait for the next leader, only to
	// find that this member is now a follower.
	leaderCtx, _ := s.services.Leader()
	roundCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(leaderCtx, cancel)()

	ttls, err := s.services.Renew(roundCtx, ids)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		err = outcome.ErrNotLeader
	}
	return ttls, cmp.Or(err, denied)
}
