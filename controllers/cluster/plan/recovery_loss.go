package plan

import (
	"fmt"
	"strings"

	"raftsman.dev/controllers/cluster/model"
)

// A recovery from quorum loss keeps only the data of one member, the survivor. Writes that existed only on destroyed
// volumes are lost in any case. However, a write that still exists somewhere must not be discarded merely because the
// member that has it is silent, that is, does not respond to the operator. For a survivor db-0 at revision 90:
//
//	other copy                                      the recovery
//	a volume that is empty, damaged or deleted      proceeds: nothing can return
//	a member that answers with a newer log          is refused: that member must be the survivor
//	a silent member on a node that is not ready     is refused, see checkPodsStop
//	a silent member on an out-of-service node       proceeds: a person has declared that the node is lost
//	any other silent member                         needs spec.recovery.acceptDataLoss
//	an archive at revision 95, or unreadable        needs spec.recovery.acceptDataLoss
//
// An in-place restore to the latest state treats silent members in the same way.
//
// The user confirms a recovery plan by its hash. Invariant: the plan lists every silent volume, and the archive if it
// may be newer, and the hash covers this list. Between the operator's last observation and the moment when the Pods
// stop, only the members on those volumes can form a quorum. Any write that they acknowledge in that time is therefore
// a loss that the confirmed plan has announced.

// discardedCopy is the archive, or a group of volumes, that may hold writes that the survivor lacks.
type discardedCopy struct {
	// name identifies the copy in the plan's hash.
	name string
	// loss explains why the copy may be newer. remedy explains how to keep its writes, and is empty if an administrator
	// has declared the copy lost.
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

// discardedVolumes returns the volumes of the members that do not respond, as discarded copies.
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

// silentVolumes returns two comma-separated lists of the members that do not respond and whose volumes may hold data.
// outOfService lists the members whose volumes only out-of-service nodes can reach, and mayReturn lists the others. A
// member with a network volume is in mayReturn, because its Pod is about to start on another node.
func silentVolumes(want Spec, seen Observation) (mayReturn, outOfService string) {
	pods := seen.StatefulSet.Replicas
	if m := seen.Membership(); m != nil {
		pods = max(pods, m.RequiredPods(want))
	}

	var returning, lost []string
	for _, c := range seen.Claims {
		p, hasPod := seen.Pod(c.Pod)
		inUse := hasPod || want.Ordinal(c.Pod) < pods

		switch {
		case !inUse || p.Report != nil || c.Terminating || c.Empty: // not silent, or has no data that could return
		case seen.VolumeNodes.Stranded[c.Pod].Problem == model.NodeOutOfService:
			lost = append(lost, c.Pod)
		default:
			returning = append(returning, c.Pod)
		}
	}
	return strings.Join(returning, ", "), strings.Join(lost, ", ")
}

// newerArchive reports whether the archive may hold writes that the survivor lacks. It uses the end of the archive as
// read by the survivor. status.archive would be unsafe, because it shows only the last report from a leader, and a
// majority on the other side of a partition may have archived many writes since.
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

	// missing is the least number of log entries that the archive has and the survivor has not applied. A change of
	// users or roles takes an entry, but no revision.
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

	// The recovery also keeps the log entries that the survivor does not know to be committed. These may be the
	// archived writes, but they may also be a new leader's empty entry, or entries from a deposed leader. The archive
	// contains no log positions that could decide this.
	if unapplied := int64(report.Last - report.Applied); missing <= unapplied {
		archive.loss = fmt.Sprintf("the archive may have later writes: %s, and it is unknown whether its %d "+
			"further log entries contain those writes", lead, unapplied)
	}
	return archive, missing > 0
}

// checkDiscarded explains which of the copies could still be saved, and how. It returns "" if none can be saved, or if
// the user has accepted the loss. field is the name of the request's field in the spec.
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

// discardedByRestore returns the volumes whose loss in an in-place restore the user may not expect. That applies only
// to a restore of the latest state of the cluster's own history. Any other state is older on purpose.
func discardedByRestore(want Spec, seen Observation) []discardedCopy {
	r := want.InPlace.Request
	namesState := r.Time != "" || r.Revision != 0 || r.BackupName != ""
	isOwnHistory := strings.HasPrefix(r.Branch, seen.Persisted.ClusterID+"-")
	if namesState || !isOwnHistory || seen.StatefulSet == nil {
		return nil
	}
	return discardedVolumes(want, seen)
}

// describeLoss describes which writes a recovery loses, and where those writes were last seen or may still exist.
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
