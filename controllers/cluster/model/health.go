package model

import (
	"cmp"
	"fmt"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Unhealthy returns why the Pod's member is unhealthy, or nil if it is healthy or does not respond.
func (p Pod) Unhealthy() *admin.Unhealthy {
	if !p.Joined() {
		return nil
	}
	return p.Report.Unhealthy
}

// IsImpaired reports whether the Pod's member is unhealthy for a reason other than that it is still starting.
func (p Pod) IsImpaired() bool {
	return p.Unhealthy() != nil && p.Unhealthy().Cause != admin.CauseStarting
}

// IsHealthy reports whether the member with the given ID keeps up with the leader (responds and has caught up), and
// does not report itself as unhealthy.
func (o Observation) IsHealthy(leader Pod, id string) bool {
	p, _ := o.PodOfMember(id)
	return KeepsUp(leader, id) && p.Unhealthy() == nil
}

// DescribeUnhealthy lists the unhealthy members among pods, with their causes. It returns "" if there are none.
func DescribeUnhealthy(pods ...Pod) string {
	var all []string
	for _, p := range pods {
		if u := p.Unhealthy(); u != nil {
			all = append(all, fmt.Sprintf("%s is unhealthy (%s): %s", p.Name, u.Cause, u.Message))
		}
	}
	return strings.Join(all, "; ")
}

// WithReason returns ": " followed by reason, for appending to a message. It returns "" if reason is empty.
func WithReason(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// IsCorrupt reports whether the Pod's member reports that its data is corrupt.
func IsCorrupt(p Pod) bool { return p.Report != nil && p.Report.State == admin.StateCorrupt }

// DescribeNoLeader returns the reason and the message for a cluster whose leader does not respond to the operator. The
// cluster may still be serving clients.
func DescribeNoLeader(seen Observation) (reason, why string) {
	switch seen.Verdict().Quorum {
	case admin.QuorumPresent:
		return api.ReasonMemberUnreachable, "the leader does not answer the operator, but a quorum serves clients"
	case admin.QuorumUnknown:
		return api.ReasonMemberUnreachable, "no leader answers the operator, " +
			"so it is unknown whether a quorum is serving clients"
	}
	return api.ReasonQuorumLost, "no leader with a quorum answers"
}

// QuorumLost reports whether the cluster has served clients, should be running, and has no leader with a quorum.
func (o Observation) QuorumLost(want Spec) bool {
	_, hasLeader := o.Leader()
	return o.Persisted.Initialized && !hasLeader && want.Replicas > 0 && !want.Deleting
}

// DescribeDamage lists the members whose stores are damaged, and quotes the first member's report. It returns "" if
// there are none.
func DescribeDamage(seen Observation) string {
	var names []string
	var first string
	for _, p := range seen.Pods {
		if p.Report != nil && p.Report.Damage != "" {
			names = append(names, p.Name)
			first = cmp.Or(first, p.Report.Damage)
		}
	}

	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("damaged stores: %s; %s reports%s", strings.Join(names, ", "), names[0], WithReason(first))
}

// DescribeLostNodes lists the nodes that are not ready, with the members that run on them. It returns "" if there are
// none.
func (o Observation) DescribeLostNodes() string {
	var lost []string
	for _, p := range o.Pods {
		if p.NodeNotReady {
			lost = append(lost, fmt.Sprintf("node %s, which runs %s, is not ready", p.Node, p.Name))
		}
	}
	return strings.Join(lost, "; ")
}

// IsHeldBack reports whether p is outdated and not ready, although its member is ready. A sidecar or a readiness gate
// in the old template can cause that in all Pods at once, and only the update fixes it.
func (o Observation) IsHeldBack(p Pod) bool {
	return o.IsOutdated(p) && p.isOnlyMemberReady()
}

// isOnlyMemberReady reports whether the member is ready, but its Pod is not, or only between two crashes.
func (p Pod) isOnlyMemberReady() bool {
	return !p.IsSteady() && p.Report != nil && p.Report.Ready
}

// IsKeptOutOfService reports whether the member is ready, but a sidecar or a readiness gate keeps its Pod out of the
// client Service. It is false if the Pod merely waits for the member's next readiness probe.
func (p Pod) IsKeptOutOfService() bool {
	return p.isOnlyMemberReady() && p.NotReadyReason != ""
}
