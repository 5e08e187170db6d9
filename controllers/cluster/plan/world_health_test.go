package plan

import (
	"slices"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// This file adds unhealthy members to the simulated cluster (see world_test.go), and checks that the planner disrupts
// no healthy member while another member is unhealthy.

// impairment is a problem that a member reports about itself, and that the leader does not notice.
type impairment int

const (
	unimpaired impairment = iota
	slow                  // unhealthy, but ready as long as no voter is healthy
	frozen                // unhealthy and not ready
)

func healthFaults() []fault {
	return []fault{
		{"a disk freezes, or thaws", (*world).toggleFreeze},
		{"all disks are slow", (*world).slowDownDisks},
		{"the template has too little CPU", (*world).slowDownTemplate},
	}
}

// toggleFreeze freezes the disk of member n, or thaws it.
func (w *world) toggleFreeze(n int) bool {
	c := w.claims[n]
	switch {
	case c == nil:
		return false
	case c.impairment == frozen:
		c.impairment = unimpaired
	default:
		c.impairment = frozen
	}
	return true
}

// slowDownDisks makes the members on all existing volumes slow.
func (w *world) slowDownDisks(int) bool {
	for _, c := range w.claims {
		if c != nil {
			c.impairment = slow
		}
	}
	return true
}

// slowDownTemplate makes the members with the current Pod template slow, as if the template had too little CPU. Only a
// rollout ends that, even after endFaults.
func (w *world) slowDownTemplate(int) bool {
	w.slowRevision = w.revision
	return true
}

// impairmentOf returns the worse of the impairments that member n gets from its disk and from its Pod template.
func (w *world) impairmentOf(n int) impairment {
	p := w.pods[n]
	switch {
	case p == nil || !p.running:
		return unimpaired
	case p.revision == w.slowRevision:
		return max(slow, w.claims[n].impairment)
	}
	return w.claims[n].impairment
}

// sendsClientsAway reports whether member n stops serving clients because it is unhealthy. A slow member does so only
// if a healthy member can serve them instead.
func (w *world) sendsClientsAway(n int) bool {
	if s := w.impairmentOf(n); s != slow {
		return s == frozen
	}
	for other, p := range w.pods {
		if p != nil && w.impairmentOf(other) == unimpaired && w.serves(other) {
			return true
		}
	}
	return false
}

// reportHealth adds the health of the joined member n to its report r.
func (w *world) reportHealth(r *admin.Status, n int) {
	switch w.impairmentOf(n) {
	case slow:
		r.Unhealthy = &admin.Unhealthy{Cause: admin.CauseLagging, Message: "it is slow"}
		r.Quorate = r.Quorate && !r.Ready // under client load, its quorum check takes longer than the status request
	case frozen:
		r.Unhealthy = &admin.Unhealthy{Cause: admin.CauseDisk, Message: "its disk is frozen"}
	}
}

// checkHealth records a violation if step s ignores the health that the members have reported.
//
// at is the observation from which s was planned.
func (w *world) checkHealth(at *snapshot, s Step) {
	switch a := s.Action.(type) {
	case model.TransferLeadership:
		// In a cluster that serves clients, an unhealthy member may become the leader only if it still serves clients
		// itself, and the current leader is unhealthy too.
		if to := a.To.Report; to.Unhealthy != nil && to.Open && (a.Leader.Report.Unhealthy == nil || !to.Ready) {
			w.violation("%s chooses an unhealthy leader", s)
		}
	case model.EvictPod:
		w.checkDisruption(at, s, a.Pod)
	case model.DeletePod:
		w.checkDisruption(at, s, a.Pod)
	case model.ChangeMembership:
		// Removing a member that the spec still wants starts its replacement, which is a disruption too.
		for _, p := range at.seen.Pods {
			if p.Report != nil && at.want.IsDesired(p.Name) && slices.Contains(a.Remove, p.Report.MemberID) {
				w.checkDisruption(at, s, p)
			}
		}
	}
}

// checkDisruption records a violation if s disrupts the healthy member target while another member is unhealthy.
func (w *world) checkDisruption(at *snapshot, s Step, target Pod) {
	if target.Report == nil || !target.Report.Ready || target.Report.Unhealthy != nil || target.Terminating {
		return
	}
	for _, p := range at.seen.Pods {
		if p.Report != nil && p.Report.Unhealthy != nil && at.seen.Membership().Has(p.Report.MemberID) {
			w.violation("%s, although %s is unhealthy", s, p.Name)
		}
	}
}
