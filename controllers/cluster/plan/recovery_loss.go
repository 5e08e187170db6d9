package plan

import (
	"fmt"
	"strings"
)

// A recovery keeps only what the survivor has. Writes that were only on destroyed volumes are lost in any case. But a
// write that still exists somewhere must not be discarded merely because its holder is silent. With the survivor db-0
// at revision 90:
//
//	other copy                                      the recovery
//	a volume that is empty, damaged or deleted      proceeds: nothing can return
//	a member that answers with a newer log          is refused: that member must be the survivor
//	a silent member on a node that is not ready     is refused, see checkPodsStop
//	a silent member on an out-of-service node       proceeds: a person has declared that the node is lost
//	any other silent member                         needs spec.recovery.acceptDataLoss
//	an archive at revision 95, or unreadable        needs spec.recovery.acceptDataLoss
//
// A restore in place of the latest state has the same rules for silent members.
//
// Invariant: the plan names every silent volume, and the archive if it may be newer, and its hash covers these names.
// Between the operator's last observation and the end of the Pods, only the members on those volumes can form a quorum.
// So whatever they acknowledge in that time is a loss that the confirmed plan has stated, too.

// discardedCopy is an archive, or a group of volumes, that may have writes which the survivor lacks.
type discardedCopy struct {
	// name identifies the copy in the hash of the plan.
	name string
	// loss says why the copy may be newer. remedy says how to keep its writes; it is empty if a person has declared the
	// copy as lost.
	loss, remedy string
}

// discardedCopies returns the copies that a recovery from the survivor would discard.
func discardedCopies(want Spec, seen Observation, survivor Pod) []discardedCopy {
	copies := discardedVolumes(want, seen)
	if archive, mayBeNewer := newerArchive(want, survivor); mayBeNewer {
		copies = append(copies, archive)
	}
	return copies
}

// discardedVolumes returns the volumes of the members that do not answer.
func discardedVolumes(want Spec, seen Observation) (copies []discardedCopy) {
	silent, outOfService := silentVolumes(want, seen)
	if silent != "" {
		copies = append(copies, discardedCopy{
			name:   "silent " + silent,
			loss:   fmt.Sprintf("members that do not answer (%s) may have later writes on their volumes", silent),
			remedy: "get their Pods running again",
		})
	}
	if outOfService != "" {
		copies = append(copies, discardedCopy{
			name: "out of service " + outOfService,
			loss: fmt.Sprintf("members on out-of-service nodes (%s) may have later writes on their volumes",
				outOfService),
		})
	}
	return copies
}

// silentVolumes lists the members that do not answer, and whose volumes may have data. Those whose volumes only
// out-of-service nodes can reach are listed separately. A network volume is not among them, because its Pod is about
// to start on another node.
func silentVolumes(want Spec, seen Observation) (mayReturn, outOfService string) {
	pods := seen.StatefulSet.Replicas
	if m := seen.Membership(); m != nil {
		pods = max(pods, m.requiredPods(want))
	}

	var returning, lost []string
	for _, c := range seen.Claims {
		p, hasPod := seen.pod(c.Pod)
		inUse := hasPod || want.Ordinal(c.Pod) < pods

		switch {
		case !inUse || p.Report != nil || c.Terminating || c.Empty:
		case seen.VolumeNodes.Stranded[c.Pod].Problem == NodeOutOfService:
			lost = append(lost, c.Pod)
		default:
			returning = append(returning, c.Pod)
		}
	}
	return strings.Join(returning, ", "), strings.Join(lost, ", ")
}

// newerArchive compares the archive with the survivor. It does not use status.archive, which ends at the last report of
// a leader: a majority beyond a partition may have archived many writes since.
func newerArchive(want Spec, survivor Pod) (_ discardedCopy, mayBeNewer bool) {
	end := survivor.Report.ArchiveEnd
	switch {
	case !want.Archive:
		return discardedCopy{}, false
	case end == nil:
		return discardedCopy{
			name:   "unread archive",
			loss:   fmt.Sprintf("the archive may have later writes, and %s has not read it yet", survivor.Name),
			remedy: "try again in a few seconds",
		}, true
	case end.Problem != "":
		return discardedCopy{
			name: "unread archive",
			loss: fmt.Sprintf("the archive may have later writes, and %s cannot read it (%s)",
				survivor.Name, end.Problem),
			remedy: "make it readable",
		}, true
	}

	report := survivor.Report
	lead := fmt.Sprintf("it has revision %d, and %s has applied revision %d",
		end.Revision, survivor.Name, report.Revision)
	missing := max(end.Revision-report.Revision, 0)
	if end.HasLaterAuth {
		lead += " and lacks changes of users or roles"
		missing++
	}

	archive := discardedCopy{
		name:   fmt.Sprintln("archive", end.Revision, end.HasLaterAuth),
		loss:   "the archive is newer: " + lead,
		remedy: fmt.Sprintf("restore it with kubectl raft restore -n %s %s", want.Namespace, want.Name),
	}

	// The recovery also keeps the entries that the survivor does not know to be committed. They may be the archived
	// writes, but also the empty entry of a new leader, or entries of a deposed one. The archive has no log positions
	// that would tell.
	if unapplied := int64(report.Last - report.Applied); missing <= unapplied {
		archive.loss = fmt.Sprintf("the archive may have later writes: %s, and it is unknown whether its %d "+
			"further log entries contain those writes", lead, unapplied)
	}
	return archive, missing > 0
}

// checkDiscarded returns which writes could still be kept; empty if there are none, or if the request accepts their
// loss. field is the request's field in the spec.
func checkDiscarded(copies []discardedCopy, accepted bool, field string) string {
	var avoidable []string
	for _, c := range copies {
		if c.remedy != "" {
			avoidable = append(avoidable, c.loss+": "+c.remedy)
		}
	}

	if len(avoidable) == 0 || accepted {
		return ""
	}
	return fmt.Sprintf("%s; to discard those writes instead, add --accept-data-loss to the command, "+
		"or set spec.%s.acceptDataLoss", strings.Join(avoidable, "; "), field)
}

// discardedByRestore returns the volumes that a restore in place would discard although the person may not expect it.
// That is the case only for the latest state of the cluster's own history. Any other state is older on purpose.
func discardedByRestore(want Spec, seen Observation) []discardedCopy {
	r := want.InPlace.Request
	namesState := r.Time != "" || r.Revision != 0 || r.BackupName != ""
	isOwnHistory := strings.HasPrefix(r.Branch, seen.Persisted.ClusterID+"-")
	if namesState || !isOwnHistory || seen.StatefulSet == nil {
		return nil
	}
	return discardedVolumes(want, seen)
}

// describeLoss returns which writes a recovery loses, and where they are known to have been or may still be.
func describeLoss(want Spec, seen Observation, survivor Pod, members []string) string {
	text := fmt.Sprintf("writes after entry %d of the log of %s are lost, even if they were acknowledged",
		survivor.Report.Last, survivor.Name)
	for _, name := range members {
		last := seen.LastReports[name]
		if last.Status != nil && compareLogs(last.Status, survivor.Report) > 0 {
			text += fmt.Sprintf("; %s had entries up to %d", name, last.Last)
		}
	}

	for _, c := range discardedCopies(want, seen, survivor) {
		text += "; " + c.loss
	}
	if _, mayBeNewer := newerArchive(want, survivor); want.Archive && !mayBeNewer {
		text += "; the archive has no later writes"
	}
	return text
}
