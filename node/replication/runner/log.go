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
)

// Propose replicates a command and returns its result once this member has applied it. Errors: ErrBusy, ErrNoSpace,
// ErrNoLeader, ErrUnknown or ErrStopped of package outcome, one of command.Command.Check, or the context's. After
// ErrUnknown, ErrStopped or the context's error, the command may still be applied. limit.ErrWork is usually in
// the result, but is the error if a deletion exceeds it while its disk space is measured.
func (r *Runner) Propose(ctx context.Context, c command.Command) (kv.Result, error) {
	return r.ProposeThen(ctx, c, func() {})
}

// ProposeThen is Propose, and calls ended once the command has its outcome. If ctx ends first, that is after it has
// returned: the command keeps its place in memory and in the log also without a client.
func (r *Runner) ProposeThen(ctx context.Context, c command.Command, ended func()) (kv.Result, error) {
	result, err := r.propose(ctx, c, ended)
	if err != nil {
		r.counters.failedProposals.Add(1)
	}
	return result, err
}

func (r *Runner) propose(ctx context.Context, c command.Command, ended func()) (kv.Result, error) {
	// Disk space is reserved first, while the command can still be refused. Once it is committed, every member must
	// apply it.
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

	// The command gets an ID by which the applier finds this request. A log index would not do: a follower does not
	// know which index the leader assigns, and a later leader may put another entry there.
	p, err := r.replica.Register(c, r.Status().Ticks)
	if err != nil {
		release()
		return kv.Result{}, err
	}

	defer p.Abandon()

	r.inbox.put(func(a *arrivals) { a.proposals = append(a.proposals, p) })
	select {
	case o := <-p.Done():
		release()
		return o.Result, o.Err
	case <-ctx.Done():
		// An entry cannot be taken back, so the command may still use what was reserved for it.
		go func() {
			<-p.Done()
			release()
		}()
		return kv.Result{}, ctx.Err()
	}
}

// Barrier returns once this member has applied everything that was committed when it was called, so that a read of its
// store is linearizable (ReadIndex, thesis §6.4). Clients' reads use it through ClientBarrier; the start of a member,
// probes, leases and the admin endpoint use it as well. Errors: outcome.ErrNoLeader or, with a leader, ErrUnknown after
// the timeout; outcome.ErrStopped, or the context's.
func (r *Runner) Barrier(ctx context.Context) error { return r.awaitBarrier(ctx, replica.NewBarrier()) }

func (r *Runner) awaitBarrier(ctx context.Context, b *replica.Barrier) error {
	r.inbox.put(func(a *arrivals) { a.barriers = append(a.barriers, b) })
	result, err := awaitResult(ctx, r, b.Done())
	return cmp.Or(err, result)
}

// ClientBarrier is Barrier for a linearizable read of a client, and counts it in the metrics. Probes, leases and the
// operator's status requests use Barrier: they are not counted. Errors as for Barrier.
func (r *Runner) ClientBarrier(ctx context.Context) error {
	began := time.Now()
	err := r.Barrier(ctx)
	slow := time.Since(began) >= slowRead
	if slow {
		r.counters.slowReads.Add(1)
	}

	// A client that cancels its read early, for example because it exits, is no sign of a problem in the cluster.
	abandoned := ctx.Err() != nil && !slow
	if err == nil {
		r.counters.reads.Add(1)
	} else if !abandoned {
		r.counters.failedReads.Add(1)
	}
	return err
}

// RejectRequests makes all waiting and later proposals and barriers fail with outcome.ErrStopped. It is for a member
// that no leader will answer again, and returns at once.
func (r *Runner) RejectRequests() { r.inbox.call((*replica.Replica).Stop) }

// ChangeMembership starts a membership change on the leader and returns the log position of its first entry. Errors:
// *replica.RefusedError, outcome.ErrStopped, or the context's.
func (r *Runner) ChangeMembership(ctx context.Context, c raft.Change) (raft.Position, error) {
	return r.request(ctx, func(x *replica.Replica, done chan<- replica.ChangeOutcome) { x.Change(c, done) })
}

// TransferLeadership starts a transfer of leadership to a voter, or to any voter if to is 0. It does not wait until
// that voter leads. Errors as for ChangeMembership.
func (r *Runner) TransferLeadership(ctx context.Context, to raft.MemberID) error {
	_, err := r.request(ctx, func(x *replica.Replica, done chan<- replica.ChangeOutcome) { x.Transfer(to, done) })
	return err
}

// request runs start on the main loop, and waits until the core has accepted or refused the change.
func (r *Runner) request(
	ctx context.Context,
	start func(*replica.Replica, chan<- replica.ChangeOutcome),
) (raft.Position, error) {
	done := make(chan replica.ChangeOutcome, 1)
	r.inbox.call(func(x *replica.Replica) { start(x, done) })
	o, err := awaitResult(ctx, r, done)
	return o.At, cmp.Or(err, o.Err)
}

// ReportDelay is raft.Core.ReportDelay for a duration. It returns at once.
func (r *Runner) ReportDelay(delay time.Duration) {
	ticks := int(delay.Round(r.cfg.TickInterval) / r.cfg.TickInterval)
	r.inbox.call(func(x *replica.Replica) { x.ReportDelay(ticks) })
}

// LogWriteWait returns the age of the oldest unfinished write to the log; 0 if there is none.
func (r *Runner) LogWriteWait() time.Duration {
	return time.Duration(r.Status().WriteTicks) * r.cfg.TickInterval
}

// Purge makes an idle applier purge the history that the store no longer retains.
func (r *Runner) Purge() { signal(r.wakeApplier) }

// AwaitPurged returns once the store has purged all history that compactions have made unreadable. Errors:
// outcome.ErrStopped, or the context's.
func (r *Runner) AwaitPurged(ctx context.Context) error {
	return r.await(ctx, &r.storeChanged, r.disk.Store.Purged)
}
