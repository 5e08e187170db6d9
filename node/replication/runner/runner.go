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
	"raftsman.dev/node/replication/wait"
)

// Config configures a Runner.
type Config struct {
	Core   raft.Config
	Tuning replica.Tuning
	// TickInterval is the length of a tick: the core's unit of time, and the interval between heartbeats.
	TickInterval time.Duration
	// Cluster returns the cluster that the member belongs to, 0 for none.
	Cluster func() raft.ClusterID
	// SnapshotBytesPerSecond bounds the total rate at which this member sends snapshots. 0 is no limit.
	SnapshotBytesPerSecond int
	// OnApply, if not nil, is called when the applier begins and ends to work. It must not block.
	OnApply func(working bool)
	Logger  logr.Logger
}

// Env is the environment of a Runner: the other components of the member. The main loop calls most methods, which
// must return at once.
type Env interface {
	// Send passes messages to the transport, which may lose them. The log writer calls it, too.
	Send(msgs []raft.Message)
	// SendSnapshot opens a connection to a peer for a snapshot, see snapshot.Connect. It returns when the connection
	// has ended.
	SendSnapshot(ctx context.Context, to raft.MemberID, protocol func(io.ReadWriter) error) error
	// MembershipChanged receives the new membership.
	MembershipChanged(m raft.Membership)
	// Removed is called for each report that the cluster has removed this member. See Peers.ConfirmRemoval.
	Removed()
	// Events receives the events of the core.
	Events(events []raft.Event)
	// StorageFailed stops the member. It may be called on any goroutine.
	StorageFailed(err error)
	// OthersHold reports whether a quorum of other members holds an index in intact stores. It waits for their
	// answers, and the main loop does not call it.
	OthersHold(ctx context.Context, index raft.Index) bool
	// DiscardStore stops the member, which must then open its disk with storage.Config.DiscardStore. It may be
	// called on any goroutine.
	DiscardStore()
	// KeepsHistory reports whether watchers keep purged history on the disk. On a disk that is low on space, that
	// must end within seconds.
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
	state            Status // the fields that publish does not read from the replica; only the main loop uses it
	endLeaderContext context.CancelFunc
	counters         counters
	applierWatch     applierWatch

	statusChanged wait.Signal // notified by the main loop, and by Stop
	storeChanged  wait.Signal // notified by the applier, and by Stop

	wakeWriter    chan struct{}
	wakeApplier   chan struct{}
	wakeReclaimer chan struct{}
	wakeFlusher   chan struct{}
	logJobs       chan func()   // for the log writer
	reclaiming    atomic.Bool   // the reclaimer is working
	uncheckedWork time.Duration // see noteApplyTime

	running   context.Context // ends at Stop
	stop      context.CancelFunc
	loops     sync.WaitGroup
	storeWork sync.WaitGroup // goroutines that the store may block without a time limit
}

// counters are documented at Stats and at RegisterMetrics.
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

// Stats holds counters since the start, and the present number of proposals.
type Stats struct {
	Forwarded uint64 // proposals that were sent to a leader
	Installed uint64 // snapshots that were installed
	Waiting   int    // proposals that have no outcome yet
	// UnfitSnapshotBytes is the size of a snapshot that the member needs and has no room for; 0 if there is none.
	UnfitSnapshotBytes int64
}

// New creates a runner for an open disk. Start starts its goroutines. Errors as for replica.New.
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
	})
	if err != nil {
		return nil, err
	}

	r.snapshots = newSnapshots(r)
	r.replica.ReportSpace(disk.Space.State())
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

// Stop makes the goroutines end and returns at once. Waiting requests fail with outcome.ErrStopped.
func (r *Runner) Stop() {
	r.stop()
	r.statusChanged.Notify()
	r.storeChanged.Notify()
}

// Wait waits after Stop until the main loop has ended and the log is no longer in use.
func (r *Runner) Wait() { r.loops.Wait() }

// WaitForStore waits after Stop until the log is no longer in use, and then at most timeout until the store is no
// longer in use. It returns false if the store still is: without free space Pebble may block a write without a time
// limit, and cannot be closed meanwhile.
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

// awaitResult returns what done delivers. Errors: outcome.ErrStopped, or the context's.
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

// await waits until done returns true. changed is the signal of the state that done reads. Errors: outcome.ErrStopped,
// or the context's.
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

// CoreStatus returns the full status of the core. It must wait for the main loop, so Status is cheaper. Errors:
// outcome.ErrStopped, or the context's.
func (r *Runner) CoreStatus(ctx context.Context) (raft.Status, error) {
	var s raft.Status
	if err := r.runOnMainLoop(ctx, func(x *replica.Replica) { s = x.Status() }); err != nil {
		return raft.Status{}, err // the main loop may be writing s
	}
	return s, nil
}

// Bootstrap makes this empty member the only member of a new cluster. It does nothing if the member has been
// bootstrapped before. Errors: one that matches replica.ErrNotEmpty, an error of the log, outcome.ErrStopped, or the
// context's.
func (r *Runner) Bootstrap(ctx context.Context, self raft.Member) error {
	var result error
	err := r.runOnMainLoop(ctx, func(x *replica.Replica) {
		if s := x.Status(); s.Last > 0 && s.Membership.Members != nil {
			return // a repeated request: the response to an earlier request was lost
		}
		// The main loop waits for the log writer here. An empty member has nothing else to do.
		result = r.runOnLogWriter(func() error { return x.Bootstrap(self) })
	})
	if err != nil {
		return err // the main loop may be writing result
	}

	return result
}

// runOnLogWriter runs f on the goroutine of the log writer, the only one that may change the log, and waits for it.
func (r *Runner) runOnLogWriter(f func() error) error {
	done := make(chan error, 1)
	select {
	case r.logJobs <- func() { done <- f() }:
	case <-r.running.Done():
		return outcome.ErrStopped
	}
	// Also after Stop: f may use the replica, which the main loop must leave alone until f has returned.
	return <-done
}

// deleteQuarantined deletes the quarantined store after a new one has replaced it.
func (r *Runner) deleteQuarantined() {
	if err := r.disk.DeleteQuarantined(); err != nil {
		r.cfg.Logger.Error(err,
			"the store is rebuilt, but the quarantined store cannot be deleted: the next start deletes it")
		return
	}
	r.cfg.Logger.Info("the store is rebuilt, and the quarantined store is deleted")
}
