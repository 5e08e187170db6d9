package gate

import (
	"errors"
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/health"
)

// State says what a member does with its clients. The package documentation has the table.
type State int32

// The states of a member.
const (
	Starting State = iota
	Serving
	Away
	CutOff
)

const (
	// promotionPeriods is for how long a learner that has caught up stays in Starting. A learner refuses most calls,
	// and usually becomes a voter at once. A learner that stays must answer for its status, as in etcd.
	promotionPeriods = 3
	// drainTime lets GOAWAY arrive before the calls of a connection end. In the other order, a client would reopen its
	// streams on the same connection.
	drainTime = 100 * time.Millisecond
	// closingTime is for how long new connections are closed in each round of Away. It is shorter than gRPC's first
	// pause between two attempts. CutOff begins no sooner, or a client with several addresses would reopen its streams
	// at the same member.
	closingTime = 700 * time.Millisecond
)

// facts are what a transition depends on.
type facts struct {
	verdict  *health.Verdict
	serving  error         // the result of Member.Serving
	caughtUp bool          // since the start
	lasted   time.Duration // the time in this state; in Starting, since the member has caught up
}

// refusesAll reports whether the member's cluster is not open yet, or the member was removed or has diverged.
func (f facts) refusesAll() bool {
	return f.serving != nil && !errors.Is(f.serving, outcome.ErrLearner)
}

// next returns the state that follows, which may be the same state. period is Member.Period.
func (s State) next(f facts, period time.Duration) State {
	isLearner := errors.Is(f.serving, outcome.ErrLearner)

	switch {
	case s == Starting && (!f.caughtUp || f.refusesAll()):
		return Starting
	case s == Starting && isLearner && f.lasted < promotionPeriods*period:
		return Starting
	case f.refusesAll():
		return Away
	case !f.verdict.SendsClientsAway():
		return Serving
	case f.verdict.OthersServe:
		return Away
	case s == CutOff, s == Away && f.lasted >= closingTime:
		return CutOff
	}
	return Away
}

// AcceptsConnections reports whether new gRPC connections are served in this state.
func (s State) AcceptsConnections() bool { return s == Serving || s == CutOff }

func (s State) refusesCalls() bool { return s == Away || s == CutOff }
