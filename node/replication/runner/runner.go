package runner

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/activity"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/wait"
)

// Config configures a Runner.
type Config struct {
	Core   raft.Config
	Tuning replica.Tuning
	// TickInterval is the duration of a tick, which is the Raft core's unit of time and the heartbeat interval.
	TickInterval time.Duration
	// Cluster returns the cluster that the member belongs to, or 0 for none.
	Cluster func() raft.ClusterID
	// UnixTime is passed to replica.Config.UnixTime.
	UnixTime func() (seconds int64, isConfirmed bool)
	// SnapshotBytesPerSecond limits the total rate at which this member sends snapshots. 0 means no limit.
	SnapshotBytesPerSecond int
	// OnApply, if not nil, is called when the applier starts and finishes an iteration. It must not block.
	OnApply func(working bool)
	Logger  logr.Logger
}

// Env is a Runner's interface to the other components of the member. Most methods are called by the main loop, and must
// not block.
type Env interface {
	// Send passes messages to the transport, which may lose them. The log writer also calls it.
	Send(msgs []raft.Message)
	// SendSnapshot opens a snapshot connection to a peer, as described for snapshot.Connect. It returns when the
	// connection has ended.
	SendSnapshot(ctx context.Context, to raft.MemberID, protocol func(io.ReadWriter) error) error
	// MembershipChanged receives the new membership.
	MembershipChanged(m raft.Membership)
	// Removed is called for each report that the cluster has removed this member. See Peers.ConfirmRemoval.
	Removed()
	// Events receives the Raft core's events.
	Events(events []raft.Event)
	// StorageFailed stops the member. It may be called on any goroutine.
	StorageFailed(err error)
	// OthersHold reports whether a quorum of other members has applied index and has intact stores. It waits for their
	// answers, and is never called by the main loop.
	OthersHold(ctx context.Context, index raft.Index) bool
	// DiscardStore stops the member, which must then reopen its disk with storage.Config.DiscardStore. It may be called
	// on any goroutine.
	DiscardStore()
	// KeepsHistory reports whether watchers are keeping purged history on disk. When the disk is low on space, they
	// must release it within seconds.
	KeepsHistory() bool
}

// Runner runs one replica. Its methods are safe for concurrent use.
type Runner struct {
	cfg      Config
	env      Env
	disk     *storage.Disk
	replica  *replica.Replica
	inbox    *inbox
	activity *activity.Recorder
	snapshots
	room snapshotRoom

	status           atomic.Pointer[Status]
	state            Status // the fields that publish does not get from the replica; main loop only
	endLeaderContext context.CancelFunc
	counters         counters
	applierWatch     applierWatch
	openBarriers     atomic.Int64 // number of calls that are waiting for a barrier

	statusChanged wait.Signal // notified by the main loop, and by Stop
	storeChanged  wait.Signal // notified by the applier, and by Stop

	wakeWriter    chan struct{}
	wakeApplier   chan struct{}
	wakeReclaimer chan struct{}
	wakeFlusher   chan struct{}
	logJobs       chan func()   // functions to run on the log writer
	reclaiming    atomic.Bool   // the reclaimer is working
	uncheckedWork time.Duration // see noteApplyTime

	running   context.Context // canceled by Stop
	stop      context.CancelFunc
	loops     sync.WaitGroup
	storeWork sync.WaitGroup // goroutines that the store may block indefinitely
}

// counters backs Stats and the metrics, where the individual counters are documented.
type counters struct {
	iterations atomic.Uint64
	forwarded  atomic.Uint64
	installed  atomic.Uint64
	reads      atomic.Uint64

	leaderChanges   atomic.Uint64
	lateHeartbeats  atomic.Uint64
	failedProposals atomic.Uint64
	slowReads       atomic.Uint64
	failedReads     atomic.Uint64
	promotions      promotions
	storeSaves      *metrics.Histogram
}

// Stats holds counters since startup, and the current number of waiting proposals.
type Stats struct {
	Forwarded uint64 // proposals that were sent to a leader
	Installed uint64 // snapshots that were installed
	Waiting   int    // proposals that have no outcome yet
	// UnfitSnapshotBytes is the size of a snapshot that the member needs but has no room for, or 0 if there is none.
	UnfitSnapshotBytes int64
}

// New creates a runner for an open disk. Call Start to start its goroutines. New returns the same errors as
// replica.New.
func New(cfg Config, disk *storage.Disk, restored raft.Restored, env Env) (*Runner, error) {
	r := &Runner{
		cfg:              cfg,
		env:              env,
		disk:             disk,
		inbox:            newInbox(),
		state:            Status{Self: cfg.Core.ID, LastTick: time.Now()},
		endLeaderContext: func() {},
		wakeWriter:       make(chan struct{}, 1),
		wakeApplier:      make(chan struct{}, 1),
		wakeFlusher:      make(chan struct{}, 1),
		wakeReclaimer:    make(chan struct{}, 1),
		logJobs:          make(chan func()),
	}

	r.counters.storeSaves = metrics.NewHistogram(metrics.DiskBounds())
	r.running, r.stop = context.WithCancel(context.Background())
	r.activity = activity.NewRecorder(activity.Config{
		Self:         cfg.Core.ID,
		Incarnation:  cfg.Core.Incarnation,
		TickInterval: cfg.TickInterval,
	})

	var err error
	r.replica, err = replica.New(replica.Config{
		Core:     cfg.Core,
		Log:      disk.Log,
		Store:    disk.Store,
		Restored: restored,
		Env:      replicaEnv{r},
		Tuning:   cfg.Tuning,
		UnixTime: cfg.UnixTime,
	})
	if err != nil {
		return nil, err
	}

	r.snapshots = newSnapshots(r)
	r.replica.ReportSpace(disk.Space.State())
	r.replica.ReportQuota(disk.QuotaReached())
	r.publish()
	r.applierWatch.lastAtStart = r.Status().Last
	disk.SetCatchUpIndex(r.Status().Commit)
	return r, nil
}

// Start starts the goroutines.
func (r *Runner) Start() {
	r.loops.Go(r.runReplica)
	r.loops.Go(r.runWriter)
	r.loops.Go(r.runDiskWatch)
	r.storeWork.Go(r.runApplier)
	r.storeWork.Go(r.runReclaimer)
	r.storeWork.Go(r.runFlusher)
}

// Stop tells the goroutines to exit, and returns without waiting for them. Waiting requests fail with
// outcome.ErrStopped.
func (r *Runner) Stop() {
	r.stop()
	r.statusChanged.Notify()
	r.storeChanged.Notify()
}

// Wait waits until the main loop has exited and the log is no longer in use. Call it after Stop.
func (r *Runner) Wait() { r.loops.Wait() }

// WaitForStore waits until the log is no longer in use, and then waits up to timeout until the store is no longer in
// use. Call it after Stop. It returns false if the store is still in use. That can happen because Pebble may block a
// write indefinitely on a full disk, and cannot be closed in the meantime.
func (r *Runner) WaitForStore(timeout time.Duration) bool {
	r.Wait()
	if err := r.DropInterrupted(); err != nil {
		r.cfg.Logger.Error(err, "cannot delete interrupted snapshots: the next start deletes them")
	}

	idle := make(chan struct{})
	go func() {
		r.storeWork.Wait()
		close(idle)
	}()

	select {
	case <-idle:
		return true
	case <-time.After(timeout):
		return false
	}
}

// Stats returns the counters.
func (r *Runner) Stats() Stats {
	return Stats{
		Forwarded: r.counters.forwarded.Load(),
		Installed: r.counters.installed.Load(),
		Waiting:   r.replica.PendingProposals(),

		UnfitSnapshotBytes: r.unfitSnapshotBytes(),
	}
}

// Activity returns the recorder of the member's recent history.
func (r *Runner) Activity() *activity.Recorder { return r.activity }

// runOnMainLoop runs f on the main loop and waits until it has returned.
func (r *Runner) runOnMainLoop(ctx context.Context, f func(*replica.Replica)) error {
	done := make(chan struct{})
	r.inbox.call(func(x *replica.Replica) {
		f(x)
		close(done)
	})
	_, err := awaitResult(ctx, r, done)
	return err
}

// awaitResult waits for a value from done. The error is outcome.ErrStopped or the context's error.
func awaitResult[T any](ctx context.Context, r *Runner, done <-chan T) (result T, err error) {
	select {
	case result = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	case <-r.running.Done():
		err = outcome.ErrStopped
	}
	return result, err
}

// await waits until done returns true. changed is the signal that is notified when the state read by done changes. The
// error is outcome.ErrStopped or the context's error.
func (r *Runner) await(ctx context.Context, changed *wait.Signal, done func() bool) error {
	reached := false
	err := changed.Until(ctx, func() bool {
		reached = done()
		return reached || r.running.Err() != nil
	})
	if err == nil && !reached {
		return outcome.ErrStopped
	}
	return err
}

// CoreStatus returns the Raft core's full status. It has to wait for the main loop, so prefer Status where possible.
// The error is outcome.ErrStopped or the context's error.
func (r *Runner) CoreStatus(ctx context.Context) (raft.Status, error) {
	var s raft.Status
	if err := r.runOnMainLoop(ctx, func(x *replica.Replica) { s = x.Status() }); err != nil {
		return raft.Status{}, err // do not read s, which the main loop may still be writing
	}
	return s, nil
}

// Bootstrap makes this empty member the only member of a new cluster. It does nothing if the member was already
// bootstrapped. The error matches replica.ErrNotEmpty or outcome.ErrStopped, or comes from the log or the context.
func (r *Runner) Bootstrap(ctx context.Context, self raft.Member) error {
	var result error
	err := r.runOnMainLoop(ctx, func(x *replica.Replica) {
		if s := x.Status(); s.Last > 0 && s.Membership.Members != nil {
			return // a retry, because the response to an earlier request was lost
		}
		// The main loop waits for the log writer here. That is acceptable, because an empty member has nothing else to
		// do.
		result = r.runOnLogWriter(func() error { return x.Bootstrap(self) })
	})
	if err != nil {
		return err // do not read result, which the main loop may still be writing
	}

	return result
}

// runOnLogWriter runs f on the log writer's goroutine, which is the only goroutine that may change the log, and waits
// for f to return.
func (r *Runner) runOnLogWriter(f func() error) error {
	done := make(chan error, 1)
	select {
	case r.logJobs <- func() { done <- f() }:
	case <-r.running.Done():
		return outcome.ErrStopped
	}
	// Wait even after Stop, because f may use the replica, and the main loop must not touch it until f has returned.
	return <-done
}

// deleteQuarantined deletes the damaged store that was moved aside, once a new store has replaced it.
func (r *Runner) deleteQuarantined() {
	if err := r.disk.DeleteQuarantined(); err != nil {
		r.cfg.Logger.Error(err,
			"the store is rebuilt, but the quarantined store cannot be deleted: the next start deletes it")
		return
	}
	r.cfg.Logger.Info("the store is rebuilt, and the quarantined store is deleted")
}
