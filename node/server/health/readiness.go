package health

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/store/kv"
)

const (
	// stuckAfter is how long the main loop may make no progress before the member counts as stuck.
	stuckAfter = 15 * time.Second
	// applierStuckAfter is how long the applier may work without a write to the store before it counts as stuck. What
	// an entry reads without writing is bounded, and takes seconds.
	applierStuckAfter = time.Minute
)

// Readiness decides whether a member serves clients. It is safe for concurrent use.
//
// After a start the store may lack acknowledged writes: some are only in the log, and only a leader knows which entries
// of the log are committed. So the member first requests a read index, as a linearizable read does, and applies
// everything up to it (Monitor). Until then it takes no clients (package gate). So without a quorum a restarted member
// does not serve clients, as in etcd.
type Readiness struct {
	runner          *runner.Runner
	store           *kv.Store
	period          time.Duration // see checksPerPeriod
	verdict         atomic.Pointer[Verdict]
	grpc            *health.Server
	healthFailures  atomic.Uint64
	healthSuccesses atomic.Uint64

	caughtUp chan struct{}   // closed once the member has applied what was committed before it started
	stopping context.Context // ends when clients' streams must end
	stop     context.CancelFunc
	draining atomic.Bool
	disabled context.Context // ends when the member rejects clients permanently
	disable  context.CancelFunc
	updating sync.Mutex // orders the updates of grpc
}

// NewReadiness creates the readiness of a member that has just started.
func NewReadiness(r *runner.Runner, store *kv.Store, electionTimeout time.Duration) *Readiness {
	stopping, stop := context.WithCancel(context.Background())
	disabled, disable := context.WithCancel(context.Background())
	readiness := &Readiness{
		runner:   r,
		store:    store,
		period:   max(electionTimeout, time.Second),
		grpc:     health.NewServer(),
		caughtUp: make(chan struct{}),
		stopping: stopping,
		stop:     stop,
		disabled: disabled,
		disable:  disable,
	}
	readiness.verdict.Store(&Verdict{Unhealthy: new(starting())})
	return readiness
}

func (r *Readiness) hasCaughtUp() bool {
	select {
	case <-r.caughtUp:
		return true
	default:
		return false
	}
}

// CaughtUp returns a channel that is closed once this member has applied what was committed before it started.
func (r *Readiness) CaughtUp() <-chan struct{} { return r.caughtUp }

// Period returns the unit of the times in which health is judged: the election timeout, and at least a second.
func (r *Readiness) Period() time.Duration { return r.period }

// Disable makes the member reject all requests permanently.
func (r *Readiness) Disable() { r.disable() }

// Disabled returns a channel that Disable closes.
func (r *Readiness) Disabled() <-chan struct{} { return r.disabled.Done() }

// Drain makes the member permanently not ready. It still serves requests.
func (r *Readiness) Drain() { r.draining.Store(true) }

// Stopping returns a channel that is closed when clients' streams must end.
func (r *Readiness) Stopping() <-chan struct{} { return r.stopping.Done() }

// Stop ends clients' streams and the watchers of gRPC's health service.
func (r *Readiness) Stop() {
	r.stop()
	r.grpc.Shutdown()
}

// Serving returns nil for a voter of a cluster that was opened to clients. Errors: outcome.ErrLearner, ErrNotOpen or
// ErrDiverged.
func (r *Readiness) Serving() error {
	if r.disabled.Err() != nil { // before ErrLearner, which permits serializable reads
		return outcome.ErrNotOpen
	}

	status := r.runner.Status()
	switch status.Suffrage(status.Self) {
	case raft.SuffrageVoter, raft.SuffrageOutgoing:
	case raft.SuffrageLearner, raft.SuffrageIncoming:
		return outcome.ErrLearner
	default:
		return outcome.ErrNotOpen
	}

	if status.Removed || !r.store.OpenToClients() {
		return outcome.ErrNotOpen
	}
	if status.IsDiverged() {
		return outcome.ErrDiverged
	}
	return nil
}

// UnreadyReason returns why the member is not ready, or "" if it is ready. It also updates gRPC's health service,
// which notifies its watchers.
func (r *Readiness) UnreadyReason() string {
	r.updating.Lock()
	defer r.updating.Unlock()

	reason := r.unreadyReason()
	status := healthpb.HealthCheckResponse_SERVING
	if reason != "" {
		status = healthpb.HealthCheckResponse_NOT_SERVING
	}
	r.grpc.SetServingStatus("", status)
	return reason
}

func (r *Readiness) unreadyReason() string {
	status := r.runner.Status()
	if r.draining.Load() {
		return "stopping"
	}
	if status.Rebuilding {
		return "the store is being rebuilt from a peer's snapshot"
	}
	if err := r.Serving(); err != nil {
		return err.Error()
	}

	if reason := r.Verdict().unready; reason != "" {
		return reason
	}
	if !r.hasCaughtUp() {
		return starting().Message
	}
	return ""
}

// GRPC returns gRPC's health service. It reports the same state as /readyz.
func (r *Readiness) GRPC() healthpb.HealthServer { return grpcHealth{r.grpc, r} }

type grpcHealth struct {
	*health.Server
	readiness *Readiness
}

// Check returns the current state.
func (h grpcHealth) Check(
	ctx context.Context,
	request *healthpb.HealthCheckRequest,
) (*healthpb.HealthCheckResponse, error) {
	h.readiness.UnreadyReason()
	return h.Server.Check(ctx, request)
}

// Member returns the state that the probes report. The checks have etcd's names.
func (r *Readiness) Member(v Versions) Member {
	return Member{
		Live:        []Check{{Name: "serializable_read", Run: r.checkLive}},
		Ready:       r.checks(),
		Alarms:      r.alarms,
		CheckRead:   r.checkRead,
		Versions:    v,
		CountHealth: r.countHealth,
	}
}

func (r *Readiness) checkLive(context.Context) error { return checkProgress(r.runner.Status()) }

// checkProgress fails if the main loop or the applier makes no progress. All members apply the same entries, so one
// entry must not make them restart again and again: an iteration that writes may take any time, and so may an entry
// that was in the log at the start, because the restart has not helped then.
func checkProgress(status *runner.Status) error {
	if stalled := time.Since(status.LastTick); stalled > stuckAfter {
		return fmt.Errorf("the main loop has made no progress for %v", stalled)
	}
	if a := status.Applier; a.Stalled > applierStuckAfter && !a.Replaying {
		return fmt.Errorf("the store has made no progress after entry %d for %v", status.Applied, a.Stalled)
	}
	return nil
}

// checks returns etcd's checks of /readyz. linearizable_read fails whenever the member should receive no requests. The
// others fail only for one reason each.
func (r *Readiness) checks() []Check {
	return []Check{
		{Name: "data_corruption", Run: r.checkNotDiverged},
		{Name: "serializable_read", Run: func(context.Context) error { return r.checkLocalRead() }},
		{Name: "linearizable_read", Run: r.checkReady},
		{Name: "non_learner", Run: r.checkNotLearner},
	}
}

func (r *Readiness) checkNotDiverged(context.Context) error {
	if r.runner.Status().IsDiverged() {
		return outcome.ErrDiverged
	}
	return nil
}

func (r *Readiness) checkReady(context.Context) error {
	if reason := r.UnreadyReason(); reason != "" {
		return errors.New(reason)
	}
	return nil
}

func (r *Readiness) checkNotLearner(context.Context) error {
	if err := r.Serving(); errors.Is(err, outcome.ErrLearner) {
		return err
	}
	return nil
}

// checkLocalRead returns why clients cannot read this member's own state. A learner's state can be read.
func (r *Readiness) checkLocalRead() error {
	if r.runner.Status().Rebuilding {
		return errors.New("the store is being rebuilt from a peer's snapshot")
	}
	if !r.hasCaughtUp() {
		return outcome.ErrNotCaughtUp
	}
	if err := r.Serving(); !errors.Is(err, outcome.ErrLearner) {
		return err
	}
	return nil
}

// checkRead returns why a client's read would fail, or nil. The errors have the wording of etcd's /health.
func (r *Readiness) checkRead(ctx context.Context, serializable bool) error {
	if !serializable && r.runner.Status().Leader == 0 {
		return errors.New("RAFT NO LEADER")
	}
	if err := r.checkLocalRead(); err != nil {
		return fmt.Errorf("RANGE ERROR:%w", err)
	}
	if serializable {
		return nil
	}
	if reason := r.Verdict().unready; reason != "" {
		return errors.New("RANGE ERROR:" + reason)
	}

	if err := r.runner.Barrier(ctx); err != nil {
		return fmt.Errorf("RANGE ERROR:%w", err)
	}
	return nil
}

// alarms returns the active alarms, with etcd's names.
func (r *Readiness) alarms() (all []string) {
	status := r.runner.Status()
	if status.Space.Low {
		all = append(all, "NOSPACE")
	}
	if status.IsDiverged() {
		all = append(all, "CORRUPT")
	}
	for _, a := range r.store.Alarms() {
		all = append(all, a.Type.String())
	}
	return all
}
