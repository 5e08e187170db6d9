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
	var copies []discardedCopy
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

	if archive, mayBeNewer := newerArchive(want, survivor); mayBeNewer {
		copies = append(copies, archive)
	}
	return copies
}

// silentVolumes lists the members that do not answer, and whose volumes may have data. Those whose volumes only
// out-of-service nodes can reach are listed separately. A network volume is not among them, because its Pod is about
// to start on another node.
func silentVolumes(want Spec, seen Observation) (mayReturn, outOfService string) {
	var returning, lost []string
	pods := max(seen.StatefulSet.Replicas, seen.Membership().requiredPods(want))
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

	return discardedCopy{
		name: fmt.Sprint("archive at ", end.Revision),
		loss: fmt.Sprintf("the archive is newer: it has revision %d, and %s has revision %d",
			end.Revision, survivor.Name, survivor.Report.Revision),
		remedy: fmt.Sprintf("restore it with kubectl raft restore -n %s %s", want.Namespace, want.Name),
	}, end.Revision > survivor.Report.Revision
}

// checkDiscardedCopies returns which writes could still be kept, unless the request accepts their loss.
func checkDiscardedCopies(want Spec, seen Observation, survivor Pod) string {
	var avoidable []string
	for _, c := range discardedCopies(want, seen, survivor) {
		if c.remedy != "" {
			avoidable = append(avoidable, c.loss+": "+c.remedy)
		}
	}

	if len(avoidable) == 0 || want.Recovery.AcceptDataLoss {
		return ""
	}
	return strings.Join(avoidable, "; ") + "; to discard those writes instead, " +
		"use kubectl raft recover --accept-data-loss, or set spec.recovery.acceptDataLoss"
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
