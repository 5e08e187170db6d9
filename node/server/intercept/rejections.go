package intercept

import (
	"errors"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/watch"
)

// reason is a value of the metric label "reason", with a predicate that selects the errors to count under it.
type reason struct {
	label   string
	matches func(error) bool
}

// anyOf returns a predicate that reports whether an error matches any of errs.
func anyOf(errs ...error) func(error) bool {
	return func(err error) bool {
		for _, target := range errs {
			if errors.Is(err, target) {
				return true
			}
		}
		return false
	}
}

// rejectionReasons returns the reasons for which a member rejects calls from authorized callers.
func rejectionReasons() []reason {
	tooCostly := func(err error) bool { return errors.As(err, new(limit.Error)) }
	return []reason{
		{"no_leader", anyOf(outcome.ErrNoLeader, rpctypes.ErrGRPCNoLeader)},
		{"no_space", anyOf(outcome.ErrNoSpace)},
		{"too_many_proposals", anyOf(outcome.ErrBusy)},
		{"no_memory", lacksMemory},
		{"slow_client", anyOf(admission.ErrSlowClient, watch.ErrUnread)},
		{"too_large", anyOf(rpctypes.ErrGRPCRequestTooLarge, rpctypes.ErrGRPCTooManyOps, kv.ErrMalformed)},
		{"too_costly", tooCostly},
		{"unhealthy", anyOf(outcome.ErrUseOtherMember, outcome.ErrWriteElsewhere)},
		{"not_serving", anyOf(outcome.ErrNotOpen, outcome.ErrNotCaughtUp, outcome.ErrDiverged, outcome.ErrLearner,
			kv.ErrStandby)},
	}
}

// exceededLimit returns an error for the log that describes the limit that caused err. It returns nil if err was not
// caused by a limit, or was caused by package admission, which does its own logging.
func exceededLimit(err error) error {
	switch {
	case errors.Is(err, rpctypes.ErrGRPCRequestTooLarge): // etcd's message, which clients get, mentions no flag
		return errors.New("the request is larger than --max-request-bytes")
	case errors.Is(err, rpctypes.ErrGRPCTooManyOps):
		return errors.New("the transaction has more operations than --max-txn-ops")
	case errors.As(err, new(limit.Error)), errors.Is(err, outcome.ErrBusy), errors.Is(err, watch.ErrUnread):
		return err
	}
	return nil
}

func lacksMemory(err error) bool {
	return errors.Is(err, admission.ErrFull) ||
		errors.Is(err, admission.ErrResponseDropped) ||
		errors.As(err, new(*admission.TooLargeError))
}

// denialReasons returns the reasons for which a member denies access.
func denialReasons() []reason {
	return []reason{
		{"no_user", anyOf(auth.ErrNoUser)},
		{"invalid_token", anyOf(auth.ErrInvalidToken)},
		{"wrong_password", anyOf(login.ErrFailed)},
		{"permission_denied", anyOf(auth.ErrDenied, rpctypes.ErrGRPCPermissionDenied)}, // or from the leader
	}
}

// reasonCounter counts errors by reason. It is safe for concurrent use.
type reasonCounter struct {
	reasons []reason
	counts  []atomic.Uint64
}

func newReasonCounter(reasons []reason) *reasonCounter {
	return &reasonCounter{reasons: reasons, counts: make([]atomic.Uint64, len(reasons))}
}

// count counts err under the first reason that matches, and reports whether any reason matched.
func (c *reasonCounter) count(err error) bool {
	if err == nil {
		return false
	}

	for i, r := range c.reasons {
		if r.matches(err) {
			c.counts[i].Add(1)
			return true
		}
	}
	return false
}

// register registers the counter, and appends the list of reasons to its help text.
func (c *reasonCounter) register(r *metrics.Registry, name, help string) {
	separator := " Reasons: "
	for _, reason := range c.reasons {
		help += separator + reason.label
		separator = ", "
	}

	m := metrics.Metric{Name: name, Type: metrics.TypeCounter, Labels: []string{"reason"}, Help: help + "."}
	r.Register(m, func(s metrics.Series) {
		for i, reason := range c.reasons {
			s.Value(float64(c.counts[i].Load()), reason.label)
		}
	})
}
