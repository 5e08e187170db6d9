package plan

import (
	"cmp"
	"fmt"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// This file describes the members' disks for the status: how full they are, and which data they hold. After quorum
// loss, the user needs this information to choose the member to recover from.

// diskState classifies the free space of disk d, given its previous state. The member itself reports whether the disk
// is low or full. The disk counts as filling if less than twice the low threshold is free. To become OK again, it needs
// three times that threshold, which keeps the state from flapping.
func diskState(d *admin.Disk, before api.DiskState) api.DiskState {
	bound := 2 * d.LowBytes
	if before != "" && before != api.DiskOK {
		bound += d.LowBytes
	}

	switch {
	case d.Out || d.UnfitSnapshotBytes > 0: // a snapshot that the member needs does not fit
		return api.DiskFull
	case d.Low:
		return api.DiskLow
	case d.FreeBytes < bound:
		return api.DiskFilling
	}

	return api.DiskOK
}

// previousStatus returns the entry in before for the same member as m, or the zero value if there is none.
func previousStatus(before []api.MemberStatus, m *api.MemberStatus) api.MemberStatus {
	was, _ := find(before, func(b api.MemberStatus) bool { return b.Name == m.Name && b.ID == m.ID })
	return was
}

// describeShortage returns a message that lists the disks that are filling up, with the remedy. It returns "" if there
// is enough space.
func describeShortage(want Spec, list []api.MemberStatus, seen Observation) string {
	var short []string
	for _, m := range list {
		if m.Disk != "" && m.Disk != api.DiskOK {
			short = append(short, fmt.Sprintf("%s is %s", m.Name, strings.ToLower(string(m.Disk))))
		}
	}

	refused := seen.verdict().NoSpace
	if len(short) == 0 && !refused {
		return ""
	}

	text := "too little disk space is left"
	if len(short) > 0 {
		text = "the disk of " + strings.Join(short, ", of ")
	}
	if refused {
		text += ", and writes are rejected"
	}

	if !want.MaxStorage.IsZero() {
		return fmt.Sprintf("%s: once the volumes have grown to %s, raise storage.maxSize, or delete and compact data",
			text, want.MaxStorage.String())
	}
	return text + ": raise storage.size, or delete and compact data"
}

// quorumLost reports whether the cluster has served clients, should be running, and has no leader with a quorum.
func (o Observation) quorumLost(want Spec) bool {
	_, hasLeader := o.Leader()
	return o.Persisted.Initialized && !hasLeader && want.Replicas > 0 && !want.Deleting
}

// setLastKnownStates records the last known log position of each member in list. For a member that does not respond, it
// uses the member's last report or, failing that, the member's entry in the previous status before.
func setLastKnownStates(list, before []api.MemberStatus, seen Observation) {
	for i := range list {
		m := &list[i]
		if p, ok := seen.pod(m.Name); ok && p.Report != nil && p.Report.MemberID == m.ID {
			m.LastKnownState = lastKnownState(p.Report)
			continue
		}
		if c, ok := seen.claim(m.Name); ok && m.ID == "" {
			m.ID = c.MemberID
		}

		m.LastKnownState = previousStatus(before, m).LastKnownState
		if last := seen.LastReports[m.Name]; last.Status != nil && last.MemberID == m.ID {
			m.LastKnownState = lastKnownState(last.Status)
			m.LastKnownState.LastSeenTime = new(statusTime(last.At))
		}
	}
}

func lastKnownState(r *admin.Status) *api.LastKnownState {
	return &api.LastKnownState{
		Incarnation: int64(r.Incarnation),
		Term:        int64(r.Term),
		LastTerm:    int64(r.LastTerm),
		LastIndex:   int64(r.Last),
		CommitIndex: int64(r.Commit),
		Revision:    r.Revision,
	}
}

func describeLog(r *admin.Status) string {
	return fmt.Sprintf("last term %d, last index %d, commit index %d, revision %d",
		r.LastTerm, r.Last, r.Commit, r.Revision)
}

// describeVolumes describes what is known about every member's disk, for the user who must decide how to recover from
// quorum loss.
func describeVolumes(want Spec, seen Observation) string {
	size := seen.StatefulSet.Replicas
	if m := seen.Membership(); m != nil {
		size = max(size, m.requiredPods(want))
	}
	var known []string
	for n := range size {
		known = append(known, describeVolume(seen, want.Pod(n)))
	}
	return strings.Join(known, "; ")
}

// describeDamage lists the members whose stores are damaged, and quotes the first member's report. It returns "" if
// there are none.
func describeDamage(seen Observation) string {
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
	return fmt.Sprintf("damaged stores: %s; %s reports%s", strings.Join(names, ", "), names[0], withReason(first))
}

// describeVolume describes what is known about the named Pod's disk. It uses the member's report if there is one, and
// otherwise the annotation on the Pod's claim.
func describeVolume(seen Observation, name string) string {
	p, exists := seen.pod(name)
	if exists && p.Report != nil {
		r := p.Report
		at := describeLog(r)
		if seen.losesDataWhenDeleted(p) {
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
		return fmt.Sprintf("%s is member %s in state %s: %s%s", name, r.MemberID, r.State, at, withReason(r.Problem))
	}

	text := name + " has no Pod"
	if exists {
		text = fmt.Sprintf("%s does not answer%s", name, withReason(p.UnreachableReason))
	}

	c, ok := seen.claim(name)
	switch {
	case !ok:
		return text + ", and has no volume"
	case seen.losesDataWhenDeleted(p):
		return fmt.Sprintf("%s, and its volume %s is being deleted: deleting the Pod loses the data", text, c.Name)
	case c.MemberID != "":
		return fmt.Sprintf("%s, and its volume %s belongs to member %s", text, c.Name, c.MemberID)
	default:
		return fmt.Sprintf("%s, and the owner of its volume %s is unknown", text, c.Name)
	}
}
