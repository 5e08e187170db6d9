package runner

import (
	"cmp"
	"context"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// Propose replicates a command, and returns its result once this member has applied it.
//
// The error is the context's error, an error from command.Command.Check, or one of ErrBusy, ErrNoSpace, ErrNoLeader,
// ErrUnknown and ErrStopped from package outcome. After ErrUnknown, ErrStopped or the context's error, the command may
// still be applied. limit.ErrWork is usually reported in the result, but it is returned as the error if a deletion
// exceeds the work limit while its disk space is being measured.
func (r *Runner) Propose(ctx context.Context, c command.Command) (kv.Result, error) {
	return r.ProposeThen(ctx, c, func() {})
}

// ProposeThen is like Propose, but also calls ended once the command has an outcome. If ctx is done first, ended is
// called after ProposeThen has returned, because the command still occupies memory and log space without its client.
func (r *Runner) ProposeThen(ctx context.Context, c command.Command, ended func()) (kv.Result, error) {
	result, err := r.propose(ctx, c, ended)
	if err != nil {
		r.counters.failedProposals.Add(1)
	}
	return result, err
}

func (r *Runner) propose(ctx context.Context, c command.Command, ended func()) (kv.Result, error) {
	// Reserve disk space first, while the command can still be rejected. Once it is committed, every member must apply
	// it.
	status := r.Status()
	cluster := storage.Cluster{Members: len(status.Membership.Members), Space: status.Space}
	reservation, err := r.disk.ReserveFor(ctx, &c, cluster)
	if err != nil {
		ended()
		return kv.Result{}, err
	}

	release := func() {
		reservation.Release()
		ended()
	}

	// Give the command an ID, by which the applier finds this request. A log index would not work, because a follower
	// does not know which index the leader assigns, and a later leader may put a different entry at that index.
	p, err := r.replica.Register(c, r.Status().Ticks)
	if err != nil {
		release()
		return kv.Result{}, err
	}

	// Abandon does not withdraw the proposal. It only tells the store that no client needs the response any more.
	defer p.Abandon()

	// The inbox passes the proposal to the main loop, which is the goroutine that runs the Raft core.
	r.inbox.put(func(a *arrivals) { a.proposals = append(a.proposals, p) })
	select {
	case o := <-p.Done():
		release()
		return o.Result, o.Err
	case <-ctx.Done():
		// A proposal cannot be withdrawn, so keep its reservation until it has an outcome.
		go func() {
			<-p.Done()
			release()
		}()
		return kv.Result{}, ctx.Err()
	}
}

// Barrier waits until this member has applied everything that was committed at the time of the call, so that a
// subsequent read from the store is linearizable (ReadIndex, Raft thesis §6.4).
//
// After a timeout, the error is outcome.ErrNoLeader if there is no leader, and outcome.ErrUnknown otherwise. Barrier
// may also return outcome.ErrStopped or the context's error.
func (r *Runner) Barrier(ctx context.Context) error { return r.awaitBarrier(ctx, replica.NewBarrier()) }

func (r *Runner) awaitBarrier(ctx context.Context, b *replica.Barrier) error {
	// A single client gains nothing from waiting for others.
	concurrent := r.openBarriers.Add(1) > 1
	defer r.openBarriers.Add(-1)

	r.inbox.putBarrier(b, concurrent)
	result, err := awaitResult(ctx, r, b.Done())
	return cmp.Or(err, result)
}

// ClientBarrier is like Barrier, but also counts the call in the metrics for linearizable client reads. Probes, leases
// and the operator's status requests use Barrier, so that they are not counted.
func (r *Runner) ClientBarrier(ctx context.Context) error {
	began := time.Now()
	err := r.Barrier(ctx)
	slow := time.Since(began) >= slowRead
	if slow {
		r.counters.slowReads.Add(1)
	}

	// Do not count a read as failed if the client cancels it early, for example because it exits. That does not
	// indicate a problem in the cluster.
	abandoned := ctx.Err() != nil && !slow
	if err == nil {
		r.counters.reads.Add(1)
	} else if !abandoned {
		r.counters.failedReads.Add(1)
	}
	return err
}

// RejectRequests makes all waiting and future proposals and barriers fail with outcome.ErrStopped. Use it on a member
// that will never hear from a leader again. It does not block.
func (r *Runner) RejectRequests() { r.inbox.call((*replica.Replica).Stop) }

// ChangeMembership starts a membership change on the leader, and returns the log position of its first entry. The error
// is a *replica.RefusedError, outcome.ErrStopped, or the context's error.
func (r *Runner) ChangeMembership(ctx context.Context, c raft.Change) (raft.Position, error) {
	return r.request(ctx, func(x *replica.Replica, done chan<- replica.ChangeOutcome) { x.Change(c, done) })
}

// TransferLeadership starts a leadership transfer to the given voter, or to any voter if to is 0. It does not wait for
// the transfer to complete. It returns the same errors as ChangeMembership.
func (r *Runner) TransferLeadership(ctx context.Context, to raft.MemberID) error {
	_, err := r.request(ctx, func(x *replica.Replica, done chan<- replica.ChangeOutcome) { x.Transfer(to, done) })
	return err
}

// request runs start on the main loop, and waits until the Raft core has accepted or rejected the change.
func (r *Runner) request(
	ctx context.Context,
	start func(*replica.Replica, chan<- replica.ChangeOutcome),
) (raft.Position, error) {
	done := make(chan replica.ChangeOutcome, 1)
	r.inbox.call(func(x *replica.Replica) { start(x, done) })
	o, err := awaitResult(ctx, r, done)
	return o.At, cmp.Or(err, o.Err)
}

// ReportDelay tells the Raft core how much this member would delay a write if it were the leader. The core uses that to
// move leadership to a faster member. ReportDelay does not block.
func (r *Runner) ReportDelay(delay time.Duration) {
	ticks := int(delay.Round(r.cfg.TickInterval) / r.cfg.TickInterval)
	r.inbox.call(func(x *replica.Replica) { x.ReportDelay(ticks) })
}

// LogWriteWait returns the age of the oldest unfinished log write, or 0 if there is none.
func (r *Runner) LogWriteWait() time.Duration {
	return time.Duration(r.Status().WriteTicks) * r.cfg.TickInterval
}

// Purge wakes an idle applier, so that it purges the history that the store no longer retains.
func (r *Runner) Purge() { wait.Wake(r.wakeApplier) }

// AwaitPurged waits until the store has purged all history that compactions have made unreadable. The error is
// outcome.ErrStopped or the context's error.
func (r *Runner) AwaitPurged(ctx context.Context) error {
	return r.await(ctx, &r.storeChanged, r.disk.Store.Purged)
}
