package plan

import (
	"fmt"
	"strings"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

func describeLog(r *admin.Status) string {
	return fmt.Sprintf("last term %d, last index %d, commit index %d, revision %d",
		r.LastTerm, r.Last, r.Commit, r.Revision)
}

// describeVolumes describes what is known about every member's disk, for the user who must decide how to recover from
// quorum loss.
func describeVolumes(want Spec, seen Observation) string {
	size := seen.StatefulSet.Replicas
	if m := seen.Membership(); m != nil {
		size = max(size, m.RequiredPods(want))
	}
	var known []string
	for n := range size {
		known = append(known, describeVolume(seen, want.Pod(n)))
	}
	return strings.Join(known, "; ")
}

// describeVolume describes what is known about the named Pod's disk. It uses the member's report if there is one, and
// otherwise the annotation on the Pod's claim.
func describeVolume(seen Observation, name string) string {
	p, exists := seen.Pod(name)
	if exists && p.Report != nil {
		r := p.Report
		at := describeLog(r)
		if seen.LosesDataWhenDeleted(p) {
			at += ", on a volume that is being deleted (deleting the Pod loses the data)"
		}

		switch r.State {
		case admin.StateUnjoined:
			return fmt.Sprintf("%s has an empty volume and the new member ID %s", name, r.MemberID)
		case admin.StateJoined:
			if u := r.Unhealthy; u != nil { // without a leader, no other message shows the cause
				at += fmt.Sprintf(", unhealthy (%s): %s", u.Cause, u.Message)
			}
			return fmt.Sprintf("%s is member %s: %s", name, r.MemberID, at)
		}
		return fmt.Sprintf("%s is member %s in state %s: %s%s",
			name, r.MemberID, r.State, at, model.WithReason(r.Problem))
	}

	text := name + " has no Pod"
	if exists {
		text = fmt.Sprintf("%s does not answer%s", name, model.WithReason(p.UnreachableReason))
	}

	c, ok := seen.Claim(name)
	switch {
	case !ok:
		return text + ", and has no volume"
	case seen.LosesDataWhenDeleted(p):
		return fmt.Sprintf("%s, and its volume %s is being deleted: deleting the Pod loses the data", text, c.Name)
	case c.MemberID != "":
		return fmt.Sprintf("%s, and its volume %s belongs to member %s", text, c.Name, c.MemberID)
	default:
		return fmt.Sprintf("%s, and the owner of its volume %s is unknown", text, c.Name)
	}
}
