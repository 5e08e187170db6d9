package gate

import (
	"errors"
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/health"
)

// State determines how a member treats its clients. The etcd protocol has no redirect, so an unhealthy member makes its
// clients fail over by not serving their new connections, and by sending an HTTP/2 GOAWAY on the open ones. The usual
// order of the states is Starting, Serving, Away, CutOff, and back to Serving once the member has recovered.
type State int32

// The states of a Gate.
const (
	// Starting holds new clients until the member has caught up.
	Starting State = iota
	// Serving is the normal state.
	Serving
	// Away makes clients fail over to other members, because this member is unhealthy.
	Away
	// CutOff rejects calls like Away, but accepts connections, because no other member is known to be serving.
	CutOff
)

const (
	// promotionPeriods is for how many health check periods a learner stays in Starting after it has caught up. A
	// learner rejects most calls, and is usually promoted immediately, so its clients are better off waiting. The wait
	// is limited because a learner that is not promoted must still answer status requests, as in etcd.
	promotionPeriods = 3
	// drainTime is the delay between sending GOAWAY and ending a connection's calls. If the calls ended first, the
	// client would reopen its streams on the same connection.
	drainTime = 100 * time.Millisecond
	// closingTime is how long a member that enters Away closes new connections, so that clients with several addresses
	// move on to another member. It then leaves new connections unanswered for a while, and repeats this round.
	// closingTime is shorter than gRPC's first reconnect backoff.
	//
	// It is also the minimum time in Away before CutOff accepts connections again. Otherwise those clients would reopen
	// their streams on this member.
	closingTime = 700 * time.Millisecond
)

// stateInputs holds everything that a state transition depends on.
type stateInputs struct {
	verdict  *health.Verdict
	serving  error         // why the member cannot serve clients, or nil; see rejectsAll
	caughtUp bool          // whether the member has caught up since it started
	lasted   time.Duration // time in the current state; in Starting, time since the member caught up
}

// rejectsAll reports whether the member rejects all clients: its cluster is not open yet, it was removed, or its state
// has diverged. ErrLearner does not count, because a learner serves some calls.
func (f stateInputs) rejectsAll() bool {
	return f.serving != nil && !errors.Is(f.serving, outcome.ErrLearner)
}

// next returns the next state, which may be s itself. period is the interval between health checks.
func (s State) next(f stateInputs, period time.Duration) State {
	isLearner := errors.Is(f.serving, outcome.ErrLearner)

	switch {
	case s == Starting && (!f.caughtUp || f.rejectsAll()):
		return Starting
	case s == Starting && isLearner && f.lasted < promotionPeriods*period:
		return Starting
	case f.rejectsAll():
		return Away
	case !f.verdict.SendsClientsAway():
		return Serving
	case f.verdict.OthersServe:
		return Away
	// No other member is known to serve. CutOff is entered only through Away, which first moves the clients that have
	// other endpoints.
	case s == CutOff, s == Away && f.lasted >= closingTime:
		return CutOff
	}
	return Away
}

// AcceptsConnections reports whether new gRPC connections are served in this state.
func (s State) AcceptsConnections() bool { return s == Serving || s == CutOff }

func (s State) rejectsCalls() bool { return s == Away || s == CutOff }
