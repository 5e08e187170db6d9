package plan

import (
	"slices"

	"raftsman.dev/api/admin"
)

// sickness is a fault of a member that the leader does not notice.
type sickness int

const (
	notSick sickness = iota
	slow             // unhealthy, but ready while no voter is healthy
	frozen           // unhealthy and not ready
)

func healthFaults() []fault {
	return []fault{
		{"a disk freezes, or thaws", (*world).toggleFreeze},
		{"all disks are slow", (*world).slowDown},
		{"the template has too little CPU", (*world).starve},
	}
}

// toggleFreeze freezes the disk of a member, or thaws it.
func (w *world) toggleFreeze(n int) bool {
	c := w.claims[n]
	switch {
	case c == nil:
		return false
	case c.sickness == frozen:
		c.sickness = notSick
	default:
		c.sickness = frozen
	}
	return true
}

// slowDown makes the members on all present volumes slow.
func (w *world) slowDown(int) bool {
	for _, c := range w.claims {
		if c != nil {
			c.sickness = slow
		}
	}
	return true
}

// starve makes the Pods of the present template slow. Only a rollout ends that, also after heal.
func (w *world) starve(int) bool {
	w.slowRevision = w.revision
	return true
}

func (w *world) sicknessOf(n int) sickness {
	p := w.pods[n]
	switch {
	case p == nil || !p.running:
		return notSick
	case p.revision == w.slowRevision:
		return max(slow, w.claims[n].sickness)
	}
	return w.claims[n].sickness
}

func (w *world) sendsClientsAway(n int) bool {
	if s := w.sicknessOf(n); s != slow {
		return s == frozen
	}
	for other, p := range w.pods {
		if p != nil && w.sicknessOf(other) == notSick && w.serves(other) {
			return true
		}
	}
	return false
}

// reportHealth adds its health to the report of a joined member.
func (w *world) reportHealth(r *admin.Status, n int) {
	switch w.sicknessOf(n) {
	case slow:
		r.Unhealthy = &admin.Unhealthy{Cause: admin.CauseLagging, Message: "it is slow"}
		r.Quorate = r.Quorate && !r.Ready // under the load of clients, its reads outlast the status request
	case frozen:
		r.Unhealthy = &admin.Unhealthy{Cause: admin.CauseDisk, Message: "its disk is frozen"}
	}
}

// checkHealth checks a step against the health that the members have reported.
func (w *world) checkHealth(at *snapshot, s Step) {
	switch a := s.Action.(type) {
	case TransferLeadership:
		if to := a.To.Report; to.Unhealthy != nil && to.Open && (a.Leader.Report.Unhealthy == nil || !to.Ready) {
			w.violation("%s chooses an unhealthy leader", s)
		}
	case EvictPod:
		w.checkDisruption(at, s, a.Pod)
	case DeletePod:
		w.checkDisruption(at, s, a.Pod)
	case ChangeMembership:
		for _, p := range at.seen.Pods {
			if p.Report != nil && at.want.isDesired(p.Name) && slices.Contains(a.Remove, p.Report.MemberID) {
				w.checkDisruption(at, s, p)
			}
		}
	}
}

// checkDisruption checks that no healthy member is disrupted while another one is unhealthy.
func (w *world) checkDisruption(at *snapshot, s Step, target Pod) {
	if target.Report == nil || !target.Report.Ready || target.Report.Unhealthy != nil || target.Terminating {
		return
	}
	for _, p := range at.seen.Pods {
		if p.Report != nil && p.Report.Unhealthy != nil && at.seen.Membership().has(p.Report.MemberID) {
			w.violation("%s, although %s is unhealthy", s, p.Name)
		}
	}
}
