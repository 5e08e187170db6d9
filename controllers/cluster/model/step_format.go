package model

import (
	"fmt"
	"strings"
)

// String returns the step as one line for the planner's golden files and for test failures.
func (s Step) String() string {
	var b strings.Builder
	b.WriteString(s.Kind())
	switch a := s.Action.(type) {
	case ApplyObjects:
		fmt.Fprintf(&b, " replicas=%d minAvailable=%d", a.Replicas, a.MinAvailable)
	case ScaleStatefulSet:
		fmt.Fprintf(&b, " replicas=%d", a.Replicas)
	case SetMinAvailable:
		fmt.Fprintf(&b, " minAvailable=%d", a.MinAvailable)
	case PatchStatus:
		b.WriteString(a.describe())
	case ChangeMembership:
		b.WriteString(a.Describe())
	case TransferLeadership:
		fmt.Fprintf(&b, " leader=%s to=%s", a.Leader.Name, a.To.Name)
	case DeletePod:
		fmt.Fprintf(&b, " member=%s", a.Pod.Name)
		if a.Force {
			b.WriteString(" force")
		}
	case OpenToClients:
		fmt.Fprintf(&b, " leader=%s", a.Leader.Name)
	default:
		if member := s.Member(); member != "" {
			fmt.Fprintf(&b, " member=%s", member)
		}
	}

	if s.Operation != "" {
		fmt.Fprintf(&b, " operation=%s", s.Operation)
	}
	if s.Stalled != "" {
		fmt.Fprintf(&b, " stalled=%s", s.Stalled)
	}

	fmt.Fprintf(&b, " (%s: %s)", s.Reason, s.Message)
	return b.String()
}

func (p PatchStatus) describe() string {
	var b strings.Builder
	if p.BootstrapMember != "" {
		fmt.Fprintf(&b, " bootstrapMember=%s", p.BootstrapMember)
	}
	if p.NewCluster {
		b.WriteString(" newCluster")
	}
	if p.AdoptCluster != "" {
		fmt.Fprintf(&b, " adoptCluster=%s", p.AdoptCluster)
	}
	if p.AbandonCluster {
		b.WriteString(" abandonCluster")
	}

	if p.Initialized {
		b.WriteString(" initialized")
	}
	if p.Hibernated != nil {
		fmt.Fprintf(&b, " hibernated=%d", *p.Hibernated)
	}
	if p.Restore != nil {
		fmt.Fprintf(&b, " restore=%s", p.Restore.Phase)
	}
	if p.InPlace != nil {
		fmt.Fprintf(&b, " restoreInPlace=%s", p.InPlace.Phase)
	}
	if p.Recovery != nil {
		fmt.Fprintf(&b, " recovery=%s", p.Recovery.Phase)
	}
	if p.Upgrade != nil {
		fmt.Fprintf(&b, " finalizing=%s", p.Upgrade.TargetVersion)
	}
	if p.Rollout != nil {
		fmt.Fprintf(&b, " rollout blocking=%v", p.Rollout.Blocking)
	}

	return b.String()
}

// Describe lists the changes with a prefix for each: + adds a learner, ^ promotes a learner and - removes a member.
func (c ChangeMembership) Describe() string {
	var b strings.Builder
	fmt.Fprintf(&b, " leader=%s index=%d", c.Leader.Name, c.Index)
	for _, m := range c.Add {
		fmt.Fprintf(&b, " +%s@%s", m.ID, m.Name)
	}

	for _, id := range c.Promote {
		fmt.Fprintf(&b, " ^%s", id)
	}

	for _, id := range c.Remove {
		fmt.Fprintf(&b, " -%s", id)
	}
	return b.String()
}
