package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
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
	// stuckAfter is how long the main loop may make no progress before the liveness probe fails.
	stuckAfter = 15 * time.Second
	// applierStuckAfter is how long the applier may work without writing to the store before the liveness probe fails.
	// The reading that an entry does between writes is bounded, and takes only seconds.
	applierStuckAfter = time.Minute
)

// Readiness decides whether a member serves clients. It is safe for concurrent use.
//
// After a restart, the store may lack acknowledged writes. Some are only in the log, and only a leader knows which log
// entries are committed. The member therefore first requests a read index, as a linearizable read does, and applies
// everything up to that index (see Monitor). Until it has caught up in this way, it accepts no clients (see package
// gate). As in etcd, a restarted member without a quorum does not serve clients.
//
// Three methods take a member out of service, and none can be undone. Drain only makes it report that it is not ready.
// Stop ends the client streams. Disable makes it reject all requests.
type Readiness struct {
	runner          *runner.Runner
	store           *kv.Store
	isStandby       func() bool
	period          time.Duration // see Period
	verdict         atomic.Pointer[Verdict]
	grpc            *health.Server
	healthFailures  atomic.Uint64
	healthSuccesses atomic.Uint64

	caughtUp chan struct{}   // closed once the member has applied everything committed before it started
	stopping context.Context // canceled when client streams must end
	stop     context.CancelFunc
	draining atomic.Bool
	disabled context.Context // canceled when the member permanently rejects clients
	disable  context.CancelFunc
	updating sync.Mutex // serializes updates of the gRPC health service
}

// NewReadiness returns the Readiness for a member that has just started. isStandby reports whether the cluster is a
// standby, or is about to become one.
func NewReadiness(r *runner.Runner, store *kv.Store, isStandby func() bool, electionTimeout time.Duration) *Readiness {
	stopping, stop := context.WithCancel(context.Background())
	disabled, disable := context.WithCancel(context.Background())
	readiness := &Readiness{
		runner:    r,
		store:     store,
		isStandby: isStandby,
		period:    max(electionTimeout, time.Second),
		grpc:      health.NewServer(),
		caughtUp:  make(chan struct{}),
		stopping:  stopping,
		stop:      stop,
		disabled:  disabled,
		disable:   disable,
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

// CaughtUp returns a channel that is closed once this member has applied everything that was committed before it
// started.
func (r *Readiness) CaughtUp() <-chan struct{} { return r.caughtUp }

// Period returns the time unit for the health thresholds. It is the election timeout, but at least one second.
func (r *Readiness) Period() time.Duration { return r.period }

// Disable makes the member reject all requests permanently.
func (r *Readiness) Disable() { r.disable() }

// Disabled returns a channel that Disable closes.
func (r *Readiness) Disabled() <-chan struct{} { return r.disabled.Done() }

// Drain makes the member permanently report that it is not ready. The member still serves requests.
func (r *Readiness) Drain() { r.draining.Store(true) }

// Stopping returns a channel that is closed when client streams must end.
func (r *Readiness) Stopping() <-chan struct{} { return r.stopping.Done() }

// Stop ends the client streams, and the watches on the gRPC health service.
func (r *Readiness) Stop() {
	r.stop()
	r.grpc.Shutdown()
}

// Serving returns nil if this member is a voter in a cluster that is open to clients. Otherwise it returns
// kv.ErrStandby, or outcome.ErrLearner, ErrNotOpen or ErrDiverged.
func (r *Readiness) Serving() error {
	if r.isStandby() { // check this first, because ErrLearner still permits serializable reads
		return kv.ErrStandby
	}
	return r.servingIfPromoted()
}

// servingIfPromoted is like Serving, but ignores that the cluster is a standby.
func (r *Readiness) servingIfPromoted() error {
	if r.disabled.Err() != nil { // check this first, because ErrLearner still permits serializable reads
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

// UnreadyReason returns why the member is not ready, or "" if it is ready. It also updates the gRPC health service,
// which notifies that service's watchers.
//
// The members of a standby are ready if they could serve after a promotion, so that they are replaced and restarted
// with the same care as any others. The gRPC health service and /health report that they serve no clients.
func (r *Readiness) UnreadyReason() string {
	r.updating.Lock()
	defer r.updating.Unlock()

	reason := r.unreadyReason()
	status := healthpb.HealthCheckResponse_SERVING
	if reason != "" || r.isStandby() {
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
	if err := r.servingIfPromoted(); err != nil {
		return err.Error()
	}

	// The verdict is the result of Monitor's most recent health check.
	if reason := r.Verdict().unready; reason != "" {
		return reason
	}
	if !r.hasCaughtUp() {
		return starting().Message
	}
	return ""
}

// GRPC returns the standard gRPC health service, which reports the same state as /readyz.
func (r *Readiness) GRPC() healthpb.HealthServer { return grpcHealth{r.grpc, r} }

type grpcHealth struct {
	*health.Server
	readiness *Readiness
}

// Check refreshes the readiness state and returns it.
func (h grpcHealth) Check(
	ctx context.Context,
	request *healthpb.HealthCheckRequest,
) (*healthpb.HealthCheckResponse, error) {
	h.readiness.UnreadyReason()
	return h.Server.Check(ctx, request)
}

// Member returns the state that the probe endpoints report. The checks have the same names as in etcd.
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

// checkProgress is the liveness check. It fails if the main loop or the applier makes no progress.
//
// All members apply the same entries, so a single slow entry must not put them all into a restart loop. There is
// therefore no time limit while the applier keeps writing to the store. There is also none for an entry that was
// already in the log at startup, because a restart has evidently not helped with it.
func checkProgress(status *runner.Status) error {
	if stalled := time.Since(status.LastTick); stalled > stuckAfter {
		return fmt.Errorf("the main loop has made no progress for %v", stalled)
	}
	if a := status.Applier; a.Stalled > applierStuckAfter && !a.Replaying {
		return fmt.Errorf("the store has made no progress after entry %d for %v", status.Applied, a.Stalled)
	}
	return nil
}

// checks returns the /readyz checks, with etcd's names. linearizable_read fails whenever the member should receive no
// requests. Each of the other checks fails for one specific reason.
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

// CheckNotStandby returns kv.ErrStandby if the cluster is a standby.
func (r *Readiness) CheckNotStandby(context.Context) error {
	if r.isStandby() {
		return kv.ErrStandby
	}
	return nil
}

// FailOnStandby makes the checks of reads fail while the cluster is a standby. It adds no check, because the page must
// list the same checks as etcd's.
func (r *Readiness) FailOnStandby(checks []Check) {
	for i, c := range checks {
		if strings.HasSuffix(c.Name, "_read") {
			checks[i].Run = func(ctx context.Context) error { return cmp.Or(r.CheckNotStandby(ctx), c.Run(ctx)) }
		}
	}
}

func (r *Readiness) checkNotLearner(context.Context) error {
	if err := r.servingIfPromoted(); errors.Is(err, outcome.ErrLearner) {
		return err
	}
	return nil
}

// checkLocalRead returns an error if clients cannot read this member's local state. A learner's state can be read.
func (r *Readiness) checkLocalRead() error {
	if r.runner.Status().Rebuilding {
		return errors.New("the store is being rebuilt from a peer's snapshot")
	}
	if !r.hasCaughtUp() {
		return outcome.ErrNotCaughtUp
	}
	// Return any result, including nil, except ErrLearner.
	if err := r.servingIfPromoted(); !errors.Is(err, outcome.ErrLearner) {
		return err
	}
	return nil
}

// checkRead returns an error if a client's read would fail. The errors use the wording of etcd's /health endpoint.
func (r *Readiness) checkRead(ctx context.Context, serializable bool) error {
	if !serializable && r.runner.Status().Leader == 0 {
		return errors.New("RAFT NO LEADER")
	}
	if err := cmp.Or(r.checkLocalRead(), r.CheckNotStandby(ctx)); err != nil {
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
	if r.runner.NoSpace() {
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
