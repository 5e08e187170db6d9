package plan

import (
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

// Absences measures how long members have been awaited after the loss of their nodes. The zero value has seen nothing.
//
// The time since a node was lost says too little. After a power cut, all nodes have been lost for an hour, and the
// slowest of them is two seconds behind the others:
//
//	db-1      off-----------------on
//	db-2      off--------------------on
//	quorum    lost----------------back
//	counted                       |--|
//
// So time counts only while the operator sees that this member alone is missing. The rest says nothing about its node.
type Absences struct {
	// at is the time of the last observation.
	at time.Time
	// members are those without a node at that time, by name.
	members map[string]absence
}

type absence struct {
	total time.Duration
	// counting reports that the member alone was missing at the last observation.
	counting bool
}

// Record sets Pod.AwaitedFor in the Pods of an observation, and returns the state for the next one. The time since the
// last observation counts up to maxGap: if more has passed, the operator was not looking.
func (a Absences) Record(seen Observation, now time.Time, maxGap time.Duration) Absences {
	next := Absences{at: now}
	for i := range seen.Pods {
		p := &seen.Pods[i]
		if p.NodeLostFor <= 0 {
			continue
		}

		last, counting := a.members[p.Name], seen.missesOnly(*p)
		total := last.total
		if last.counting && counting {
			total += min(now.Sub(a.at), maxGap)
		}
		p.AwaitedFor = min(total, p.NodeLostFor) // the node may have been back in between

		if next.members == nil {
			next.members = map[string]absence{}
		}
		next.members[p.Name] = absence{total: p.AwaitedFor, counting: counting}
	}
	return next
}

// missesOnly reports whether only the member of this Pod is unreachable, and the leader reaches all other voters.
func (o Observation) missesOnly(p Pod) bool {
	leader, ok := o.Leader()
	if !ok || p.Report != nil {
		return false
	}

	return !slices.ContainsFunc(leader.membership().Members, func(e admin.Member) bool {
		answers := e.ID == leader.Report.MemberID || progress(leader, e.ID).Active
		if e.Name == p.Name {
			return answers
		}
		return isVoter(e) && !answers
	})
}

// givesUpNode reports whether a Pod does not answer, and has waited long enough for its node.
func (s Spec) givesUpNode(p Pod) bool {
	return s.ReplaceAfterNodeLoss > 0 && p.AwaitedFor >= s.ReplaceAfterNodeLoss && p.Report == nil
}
