package gate

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/server/health"
)

const (
	// startTimeout is how long a client waits for the end of Starting. gRPC gives up a connection after the same time.
	startTimeout = 20 * time.Second
	// startInterval is how often a member that has caught up checks whether Starting has ended.
	startInterval = 20 * time.Millisecond
)

// Member is the part of health.Readiness that a Gate follows.
type Member interface {
	Verdict() *health.Verdict
	Period() time.Duration
	Serving() error
	CaughtUp() <-chan struct{}
	Stopping() <-chan struct{}
}

// Config configures a Gate.
type Config struct {
	// Name is the member's name, for errors.
	Name   string
	Member Member
	// Enter is called before each new state takes effect, never twice at the same time. It must not block.
	Enter func(State)
	// Finish counts the error of a call, and converts it to a gRPC status.
	Finish func(error) error
}

// Gate holds the state of a member. It is safe for concurrent use.
type Gate struct {
	cfg     Config
	state   atomic.Int32  // a State
	started chan struct{} // closed at the end of Starting
	accepts signal        // holds while the state accepts connections

	// Each signal ends the running calls of one kind.
	clusterCalls signal
	leaderCalls  signal
	lastingCalls signal // see mustStayOpen
	slowRenewals signal

	mu struct {
		sync.Mutex
		since time.Time // see facts.lasted; zero until the member has caught up
	}
}

// New returns a gate in the state Starting. The caller runs Start, and calls Update after each verdict.
func New(cfg Config) *Gate {
	g := &Gate{cfg: cfg, started: make(chan struct{})}
	g.accepts.set(false)
	g.clusterCalls.set(false)
	g.leaderCalls.set(false)
	g.lastingCalls.set(false)
	g.slowRenewals.set(false)
	return g
}

// State returns the present state.
func (g *Gate) State() State { return State(g.state.Load()) }

// Start ends Starting as soon as the member can serve, which is sooner than the next verdict. It returns then, or when
// ctx ends.
func (g *Gate) Start(ctx context.Context) {
	select {
	case <-g.cfg.Member.CaughtUp():
	case <-ctx.Done():
		return
	}

	g.mu.Lock()
	g.mu.since = time.Now()
	g.mu.Unlock()

	g.Update()
	for g.State() == Starting && wait.Sleep(ctx, startInterval) == nil {
		g.Update()
	}
}

// Update makes the transition that is due, and ends the calls that the member cannot serve.
func (g *Gate) Update() {
	g.mu.Lock()
	defer g.mu.Unlock()

	verdict := g.cfg.Member.Verdict()
	previous := g.State()
	now := facts{
		verdict:  verdict,
		serving:  g.cfg.Member.Serving(),
		caughtUp: !g.mu.since.IsZero(),
		lasted:   time.Since(g.mu.since),
	}

	state := previous.next(now, g.cfg.Member.Period())
	if state != previous {
		g.cfg.Enter(state)
		g.mu.since = time.Now()
	}

	drained := state == CutOff || (state == Away && time.Since(g.mu.since) >= drainTime)
	g.clusterCalls.set(drained)
	g.leaderCalls.set(drained && (!verdict.ReachesLeader || now.refusesAll()))
	g.lastingCalls.set(drained && now.refusesAll())
	g.slowRenewals.set(verdict.RenewElsewhere)

	// The state comes last: a call that finds Serving must not find the signals of the state before.
	g.state.Store(int32(state))
	g.accepts.set(state.AcceptsConnections())
	if previous == Starting && state != Starting {
		close(g.started)
	}
}

// AwaitStart waits for the end of Starting, for 20 s at most. Errors: outcome.ErrNotCaughtUp, or the context's.
func (g *Gate) AwaitStart(ctx context.Context) error {
	if g.State() != Starting {
		return nil
	}

	select {
	case <-g.started:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-g.cfg.Member.Stopping():
	case <-time.After(startTimeout):
	}
	return outcome.ErrNotCaughtUp
}

// LeaderLost returns a context that ends once the leader has not answered this member for two election timeouts, while
// other members may reach a leader. A resumable stream whose renewal of a short lease is late ends then, so that a
// client with all endpoints tries another member. That costs little, because a renewal can be repeated.
func (g *Gate) LeaderLost() context.Context { return g.slowRenewals.context() }

// RejectsRenewals returns a context that ends once this member has sent GOAWAY, and rejects new renewal streams. A
// resumable stream whose renewal is late ends then, whatever the TTL of its leases.
func (g *Gate) RejectsRenewals() context.Context { return g.leaderCalls.context() }

// signal is a condition that comes and goes. Its context has ended while the condition holds.
type signal struct {
	current atomic.Pointer[context.Context]
	cancel  context.CancelFunc
}

func (s *signal) context() context.Context { return *s.current.Load() }

// set is not safe for concurrent use. The first call must pass false.
func (s *signal) set(holds bool) {
	switch {
	case holds:
		s.cancel()
	case s.cancel == nil || s.context().Err() != nil:
		ctx, cancel := context.WithCancel(context.Background())
		s.cancel = cancel
		s.current.Store(&ctx)
	}
}
