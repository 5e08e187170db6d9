package gate

import (
	"errors"
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/health"
	"raftsman.dev/node/store/kv"
)

// State determines how a member treats its clients. The etcd protocol has no redirect, so an unhealthy member moves its
// clients to other members through their connections: it does not serve new connections, and sends an HTTP/2 GOAWAY on
// the open ones.
//
// For example, a member starts, and is later partitioned from its peers:
//
//	event                                      state      new connections   calls that need the cluster
//	the member starts                          Starting   wait              wait
//	it has caught up                           Serving    are served        are served
//	its health check says "send clients away"  Away       are not served    are rejected
//	it still knows of no member that serves    CutOff     are served        are rejected
//	the partition heals                        Serving    are served        are served
//
// CutOff exists because the member cannot tell a partition from quorum loss. It may be the only member that an
// administrator can still reach.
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
	// promotionPeriods is the number of health check periods for which a learner stays in Starting after it has caught
	// up. A learner rejects most calls, and is usually promoted immediately, so its clients are better off waiting. The
	// wait is limited, because a learner that is not promoted must still answer status requests, as in etcd.
	promotionPeriods = 3
	// drainTime is how long a member in Away lets running calls continue after it has sent GOAWAY (see Gate.Update). If
	// the calls ended before the GOAWAY arrived, the client would reopen its streams on the same connection.
	drainTime = 100 * time.Millisecond
	// closingTime is how long a member closes every new connection after it has entered Away. A client with several
	// addresses sees the failure at once, and moves on to another member. Afterwards the member leaves new connections
	// unanswered, because each further failure would lengthen the reconnect backoff of a client with only one address.
	// These two phases alternate as long as Away lasts. closingTime is shorter than gRPC's first backoff of about 1 s.
	//
	// A member also stays in Away for at least closingTime before it enters CutOff. CutOff serves connections, so
	// entering it earlier would bring back the clients that are just leaving.
	closingTime = 700 * time.Millisecond
)

// stateInputs holds everything that a state transition depends on.
type stateInputs struct {
	verdict  *health.Verdict
	serving  error         // why the member cannot serve all calls, or nil if it can
	caughtUp bool          // whether the member has caught up since it started
	lasted   time.Duration // time in the current state; in Starting, time since the member caught up
}

// rejectsAll reports whether the member rejects all clients: its cluster is not open yet or is a standby, it was
// removed, or its state has diverged. ErrLearner does not count, because a learner serves some calls.
func (f stateInputs) rejectsAll() bool {
	return f.serving != nil && !errors.Is(f.serving, outcome.ErrLearner)
}

// hasFinishedStarting reports whether a member in the state Starting can leave that state.
func (f stateInputs) hasFinishedStarting(period time.Duration) bool {
	if errors.Is(f.serving, kv.ErrStandby) { // its clients belong at another cluster, and must not wait here
		return f.caughtUp
	}
	if !f.caughtUp || f.rejectsAll() {
		return false
	}

	isLearner := errors.Is(f.serving, outcome.ErrLearner)
	awaitsPromotion := isLearner && f.lasted < promotionPeriods*period
	return !awaitsPromotion
}

// next returns the next state, which is s itself if nothing changes. period is the interval between health checks.
func (s State) next(f stateInputs, period time.Duration) State {
	if s == Starting && !f.hasFinishedStarting(period) {
		return Starting
	}
	if f.rejectsAll() {
		return Away
	}
	if !f.verdict.SendsClientsAway() {
		return Serving
	}

	// The member is unhealthy. As long as another member serves, the clients belong there.
	if f.verdict.OthersServe {
		return Away
	}

	// No other member is known to serve, but the clients may know one. Give them closingTime in Away to move there.
	clientsHadTimeToMove := s == CutOff || (s == Away && f.lasted >= closingTime)
	if clientsHadTimeToMove {
		return CutOff
	}
	return Away
}

// AcceptsConnections reports whether new gRPC connections are served in this state.
func (s State) AcceptsConnections() bool { return s == Serving || s == CutOff }

func (s State) rejectsCalls() bool { return s == Away || s == CutOff }
