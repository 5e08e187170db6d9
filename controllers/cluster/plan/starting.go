package plan

import (
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// checkStartingMembers detects that the step is waiting only for members that its operation is starting. The status
// then describes them as starting, and shows the operation's reason instead of a failure.
func checkStartingMembers(s *situation) finding {
	reason := startReason(s.step.Operation)
	if !s.step.Waiting() || reason == "" || model.DescribeDamage(s.seen) != "" {
		return finding{}
	}

	if starting := model.AwaitedForQuorum(s.want, s.seen, s.step); len(starting) > 0 {
		outage := awaitQuorum(s.want, s.seen)
		if s.step.Reason != outage.Reason {
			return finding{}
		}

		routine := model.DescribeStart(starting)
		if s.seen.Verdict().Quorum == admin.QuorumLost {
			routine += ": the cluster serves no clients until then"
		}
		return finding{reason: reason, message: strings.Replace(s.step.Message, outage.Message, routine, 1)}
	}

	_, hasLeader := s.seen.Leader()
	expected := model.ExpectedAbsences(s.want, s.seen, s.step)
	if !hasLeader || len(expected) == 0 {
		return finding{}
	}

	for n := range s.want.Replicas {
		name := s.want.Pod(n)
		isFine := s.seen.IsServingVoter(name) && s.seen.ClaimDeletion(name) == ""
		if !isFine && !slices.Contains(expected, name) {
			return finding{}
		}
	}

	// The rule does not know which members are starting, so its message may quote their health reports.
	f := finding{message: s.step.Message}
	for _, name := range expected {
		if p, _ := s.seen.Pod(name); p.Unhealthy() != nil {
			explanation := name + " is starting: " + p.Unhealthy().Message
			f.message = strings.ReplaceAll(f.message, model.DescribeUnhealthy(p), explanation)
		}
	}

	if s.step.Reason == api.ReasonMemberUnhealthy || s.step.Reason == api.ReasonMemberUnreachable {
		f.reason = reason
		f.cause = model.DescribeStart(expected)
	}
	return f
}

// startReason returns the reason to report while an operation waits for its last members to become ready. It is empty
// for an operation that starts no members.
func startReason(op api.OperationType) string {
	switch op {
	case api.OperationBootstrap:
		return api.ReasonOpeningToClients
	case api.OperationScaleOut:
		return api.ReasonPromotingLearners
	case api.OperationRollingUpdate:
		return api.ReasonRollingUpdate
	case api.OperationReplaceMember:
		return api.ReasonReplacingMember
	case api.OperationResume:
		return api.ReasonMemberStarting
	}
	return ""
}
