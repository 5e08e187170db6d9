package status

import (
	"slices"

	"raftsman.dev/api/admin"
)

// AssessBehindService is Assess for a cluster whose clients connect through a Kubernetes Service. The caller must have
// set each member's Ready to the readiness of its Pod, and its Probe to the readiness of the member's own container.
//
// A sidecar or a readiness gate can keep all Pods out of the Service. The members then report a quorum, which is of no
// use to the clients.
func (c *Cluster) AssessBehindService() {
	isKeptOut := func(m Member) bool { return !m.Ready && m.Probe == admin.ProbeReady }
	hasNoEndpoints := c.countReady() == 0 && slices.ContainsFunc(c.Members, isKeptOut)

	c.Assess()
	membersExplainOutage := c.Verdict.State == Unavailable && c.Verdict.Source == SourceMembers
	if !hasNoEndpoints || membersExplainOutage {
		return
	}

	c.Verdict = Verdict{
		State:  Unavailable,
		Source: SourcePods,
		Why:    "no Pod is ready, so the client Service has no endpoints",
	}
	c.Checks = slices.DeleteFunc(c.Checks, func(check Check) bool { return check.Topic == TopicQuorum })
	c.Checks = slices.Insert(c.Checks, 0, Check{
		Topic:   TopicQuorum,
		Result:  Failed,
		Message: c.Verdict.String(),
		Runbook: runbookMemberUnhealthy,
	})
}
