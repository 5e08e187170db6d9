package model

import "time"

// Absences measures how long the operator has been waiting for members whose nodes are lost. A member is replaced once
// that time exceeds spec.replaceAfterNodeLoss. The zero value is ready to use.
//
// The time since the node was lost is not a safe measure. For example, after a one-hour power cut all nodes have been
// lost for an hour, but the slowest node returns only two seconds after the others, and its member must not be
// replaced:
//
//	db-1      off-----------------on
//	db-2      off--------------------on
//	quorum    lost----------------back
//	counted                       |--|
//
// Time therefore counts only while the operator observes that this member is the only one missing. An outage of several
// members is no evidence that this member's node is gone for good.
type Absences struct {
	// at is the time of the last observation.
	at time.Time
	// members holds, by name, the members whose nodes were lost at that time.
	members map[string]absence
}

type absence struct {
	total time.Duration
	// counting is true if the member was the only one missing at the last observation.
	counting bool
}

// Record sets AwaitedFor in the Pods of seen, and returns the Absences to use for the next observation. At most maxGap
// of the time since the last observation is counted, because a longer gap means that the operator was not observing the
// cluster.
func (a Absences) Record(seen Observation, now time.Time, maxGap time.Duration) Absences {
	next := Absences{at: now}
	for i := range seen.Pods {
		p := &seen.Pods[i]
		if p.NodeLostFor <= 0 {
			continue
		}

		last, counting := a.members[p.Name], seen.isOnlyMissingMember(*p)
		total := last.total
		if last.counting && counting {
			total += min(now.Sub(a.at), maxGap)
		}
		p.AwaitedFor = min(total, p.NodeLostFor) // the node may have returned in between

		if next.members == nil {
			next.members = map[string]absence{}
		}
		next.members[p.Name] = absence{total: p.AwaitedFor, counting: counting}
	}
	return next
}

// isOnlyMissingMember reports whether neither the operator nor the leader can reach the member in p, while the leader
// reaches all other voters.
func (o Observation) isOnlyMissingMember(p Pod) bool {
	leader, ok := o.Leader()
	if !ok || p.Report != nil {
		return false
	}

	for _, member := range leader.Membership().Members {
		answers := member.ID == leader.Report.MemberID || Progress(leader, member.ID).Active
		if member.Name == p.Name && answers {
			return false
		}
		if member.Name != p.Name && IsVoter(member) && !answers {
			return false
		}
	}
	return true
}
