package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// This file has the preflight checks for an in-place restore and a recovery. Both operations stop all Pods, so neither
// starts while a Pod is known to be unable to stop (see checkPodsStop).
//
// An in-place restore may also stop a cluster that is serving clients, so it must be able to start the Pods again. A
// running Pod proves little about its successor, because it keeps running on a cordoned node, or after its template has
// been replaced by a broken one. checkRestart therefore looks for any obstacle to the new Pods that Kubernetes already
// reports. It does not try to predict the scheduler. If a new Pod gets no node after all, the status quotes the
// scheduler and explains how to cancel the restore.

// describeUnusableNode returns the problem and its remedy.
func describeUnusableNode(n model.UnusableNode) string {
	switch n.Problem {
	case model.NodeCordoned:
		return fmt.Sprintf("node %s is cordoned: run kubectl uncordon %[1]s", n.Name)
	case model.NodeNotReady:
		return fmt.Sprintf("node %s is not ready: bring it back", n.Name)
	case model.NodeOutOfService:
		return fmt.Sprintf("node %s is out of service: bring it back and remove its taint", n.Name)
	}
	return "no node matches the volume's node affinity: add such a node"
}

// describeStranded explains why no new Pod can use claim c, and how to fix that. It returns "" if no obstacle is known.
func describeStranded(seen Observation, want Spec, c Claim) string {
	node, stranded := seen.VolumeNodes.Stranded[c.Pod]
	if !stranded || c.Terminating {
		return ""
	}

	text := fmt.Sprintf("no new Pod can use the volume of %s, because %s", c.Pod, describeUnusableNode(node))
	if node.Problem >= model.NodeNotReady && !c.Foreign {
		text += fmt.Sprintf(" or, if the node is permanently lost, "+
			"discard that volume with kubectl delete pvc -n %s %s --wait=false", want.Namespace, c.Name)
	}
	return text
}

// describeBackupsElsewhere returns the message for VolumeNodes.BackupsElsewhere.
func describeBackupsElsewhere(want Spec) string {
	return fmt.Sprintf("no schedulable node reaches both the backup volume and the volume of %s: "+
		"copy the backups to a bucket or a shared volume, or restore them into a new cluster", want.Pod(0))
}

// mayServe reports whether the cluster is serving clients, or the operator cannot rule that out.
func mayServe(seen Observation) bool {
	if leader, ok := seen.Leader(); ok {
		return leader.Report.Open
	}
	return seen.Verdict().Quorum != admin.QuorumLost
}

// checkPodsStop returns a message if some Pod would not stop because its node is not ready, and "" otherwise.
//
// Rejecting the operation is better than waiting for such a Pod. The Pod's member may have newer data, and may even be
// serving clients on the other side of a partition. The wait would end when the node returns, so the operation would
// discard that data at the very moment when it becomes available again.
func checkPodsStop(seen Observation) string {
	var members, nodes []string
	for _, p := range seen.Pods {
		if p.NodeNotReady && !p.NodeOutOfService {
			members = append(members, p.Name)
			nodes = append(nodes, p.Node)
		}
	}
	if len(members) == 0 {
		return ""
	}

	slices.Sort(nodes)
	return fmt.Sprintf("members on nodes that are not ready (%s) may still have their data, and may even be serving "+
		"clients: bring the nodes back or, if they are permanently off, run "+
		"kubectl taint node %s node.kubernetes.io/out-of-service=nodeshutdown:NoExecute",
		strings.Join(members, ", "), strings.Join(slices.Compact(nodes), " "))
}

// checkRestart explains why the cluster would stay down once its Pods are stopped for a restore. It returns "" if no
// obstacle is known, and so do the functions that it calls.
func checkRestart(want Spec, seen Observation) string {
	return cmp.Or(
		checkOldPods(want, seen),
		checkTemplate(want, seen),
		checkVolumes(want, seen),
		checkPendingPods(want, seen),
	)
}

// checkOldPods reports a Pod whose deletion is stuck, or a ready Pod that the operator cannot reach, because the
// operator could not add that Pod's successor to the cluster either.
func checkOldPods(want Spec, seen Observation) string {
	for _, p := range seen.Pods {
		switch {
		case p.TerminatingReason != "":
			return fmt.Sprintf("Pod %s does not stop: %s", p.Name, p.TerminatingReason)
		case p.Ready && p.Report == nil && !p.Terminating && want.IsDesired(p.Name):
			return fmt.Sprintf("%s is ready, but does not answer the operator%s", p.Name,
				model.WithReason(p.UnreachableReason))
		}
	}
	return ""
}

// checkTemplate reports that no member has become ready with the template that all new Pods would get.
func checkTemplate(want Spec, seen Observation) string {
	proves := func(p Pod) bool { return p.IsSteady() && !seen.IsOutdated(p) }
	if !slices.ContainsFunc(seen.Pods, seen.IsOutdated) || slices.ContainsFunc(seen.Pods, proves) {
		return ""
	}

	// The status records the last image that is known to have worked.
	proven, image := seen.Persisted.Image, seen.TemplateImage()
	if proven == "" || proven == image {
		return "no member is ready with the new Pod template: wait for the rolling update, or revert the spec"
	}
	return fmt.Sprintf("no member is ready with image %s: wait for the rolling update, or roll it back with "+
		`kubectl patch raftcluster -n %s %s --type=merge -p '{"spec":{"image":%q}}'`,
		image, want.Namespace, want.Name, proven)
}

// checkVolumes reports a member's volume that no new Pod could use. The restore needs the first volume, and canceling
// it needs the other volumes.
func checkVolumes(want Spec, seen Observation) string {
	for _, c := range seen.Claims {
		inUse := want.Ordinal(c.Pod) < max(want.Replicas, seen.StatefulSet.Replicas)
		if why := describeStranded(seen, want, c); inUse && why != "" {
			return why
		}
	}

	if seen.VolumeNodes.BackupsElsewhere {
		return describeBackupsElsewhere(want)
	}
	return seen.VolumeNodes.Problem
}

// checkPendingPods reports a desired member whose Pod Kubernetes does not create or does not schedule. A failing Pod
// that has a node is no obstacle, because it may be failing due to its data, which the restore replaces.
func checkPendingPods(want Spec, seen Observation) string {
	for _, blocked := range seen.Blocked {
		p, exists := seen.Pod(blocked.Name)
		if !want.IsDesired(blocked.Name) || (exists && !p.Unscheduled) {
			continue
		}

		text := fmt.Sprintf("Pod %s cannot run: %s; correct that", blocked.Name, blocked.Reason)
		// A cluster with at most this many replicas would not include the blocked Pod.
		if lower := want.Ordinal(blocked.Name); lower > 0 {
			text += "; or restore with fewer members after " + scaleCommand(want, lower)
		}
		return text
	}
	return ""
}

// scaleCommand returns the kubectl command that scales the cluster to the largest odd number of replicas that does not
// exceed limit. limit must be positive.
func scaleCommand(want Spec, limit int32) string {
	if limit%2 == 0 {
		limit--
	}
	return fmt.Sprintf("kubectl scale raftcluster -n %s %s --replicas=%d", want.Namespace, want.Name, limit)
}
