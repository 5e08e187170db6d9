package clusterstatus

import (
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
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
	was, _ := model.Find(before, func(b api.MemberStatus) bool { return b.Name == m.Name && b.ID == m.ID })
	return was
}

// describeShortage returns a message that lists the disks that are filling up, with the remedy. It returns "" if there
// is enough space.
func describeShortage(want model.Spec, list []api.MemberStatus, seen model.Observation) string {
	var short []string
	for _, m := range list {
		if m.Disk != "" && m.Disk != api.DiskOK {
			short = append(short, fmt.Sprintf("%s is %s", m.Name, strings.ToLower(string(m.Disk))))
		}
	}

	refused := seen.Verdict().NoSpace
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

// setLastKnownStates records the last known log position of each member in list. For a member that does not respond, it
// uses the member's last report or, failing that, the member's entry in the previous status before.
func setLastKnownStates(list, before []api.MemberStatus, seen model.Observation) {
	for i := range list {
		m := &list[i]
		if p, ok := seen.Pod(m.Name); ok && p.Report != nil && p.Report.MemberID == m.ID {
			m.LastKnownState = lastKnownState(p.Report)
			continue
		}
		if c, ok := seen.Claim(m.Name); ok && m.ID == "" {
			m.ID = c.MemberID
		}

		m.LastKnownState = previousStatus(before, m).LastKnownState
		if last := seen.LastReports[m.Name]; last.Status != nil && last.MemberID == m.ID {
			m.LastKnownState = lastKnownState(last.Status)
			m.LastKnownState.LastSeenTime = new(model.StatusTime(last.At))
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

// describeDeletedClaim returns a warning about the first desired member whose claim is being deleted, or "" if there is
// none. Hibernation keeps the claims, so it counts the members that still run.
func describeDeletedClaim(want model.Spec, seen model.Observation) string {
	for _, p := range seen.Pods {
		claim, _ := seen.Claim(p.Name)
		isKept := (want.IsDesired(p.Name) || want.Replicas == 0) && !want.Deleting
		if claim.Terminating && claim.MemberID != "" && isKept {
			return seen.ClaimDeletion(p.Name)
		}
	}
	return ""
}

// dataSize returns the value for status.dataSize. It is rounded up, so that the status does not change with every
// client write.
func dataSize(bytes int64) *resource.Quantity {
	const unit = 64 << 20
	return resource.NewQuantity((bytes+unit-1)/unit*unit, resource.BinarySI)
}

// volumeSize returns the largest size that a claim in use requests, or zero if no claim has a volume.
func volumeSize(seen model.Observation, want model.Spec) resource.Quantity {
	var largest resource.Quantity
	for _, c := range seen.ClaimsInUse(want) {
		if !c.Empty {
			largest = model.Larger(largest, c.Size)
		}
	}
	return largest
}
