package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
)

// A restore in place and a recovery both stop all Pods. Neither begins while a Pod is known not to stop, see
// checkPodsStop.
//
// A restore may also interrupt clients that are being served. A running Pod proves little about its successor: it keeps
// running on a cordoned node, and with a template that has since been replaced by a broken one. So checkRestart looks
// for anything that Kubernetes already reports against the new Pods. It does not predict the scheduler. If a new Pod
// gets no node after all, the status quotes the scheduler, and says how to cancel the restore.

// NodeProblem is what a Node object reports against new Pods. A higher value is harder to fix.
type NodeProblem int

// The problems of a node.
const (
	NodeUsable NodeProblem = iota
	NodeCordoned
	NodeNotReady
	// NodeOutOfService means that the node is not ready, and that a person has declared with the taint
	// node.kubernetes.io/out-of-service that it is powered off.
	NodeOutOfService
	// NodeMissing means that no node matches the node affinity of a volume.
	NodeMissing
)

// UnusableNode is a node that accepts no new Pods.
type UnusableNode struct {
	Problem NodeProblem
	// Name is empty for NodeMissing.
	Name string
}

// VolumeNodes is the state of the nodes that can reach the members' volumes. It is observed only if NeedsVolumeNodes
// holds and the operator may read nodes. The zero value has no known obstacle.
type VolumeNodes struct {
	// Stranded has the members whose volume no usable node reaches, each with the node that is easiest to fix.
	Stranded map[string]UnusableNode
	// BackupsElsewhere reports that no usable node reaches both the backup volume and the first member's volume.
	BackupsElsewhere bool
	// Problem is the error if the nodes or volumes could not be read.
	Problem string
}

// describe returns the problem and its remedy.
func (n UnusableNode) describe() string {
	switch n.Problem {
	case NodeCordoned:
		return fmt.Sprintf("node %s is cordoned: run kubectl uncordon %[1]s", n.Name)
	case NodeNotReady:
		return fmt.Sprintf("node %s is not ready: bring it back", n.Name)
	case NodeOutOfService:
		return fmt.Sprintf("node %s is out of service: bring it back and remove its taint", n.Name)
	}
	return "no node matches the volume's node affinity: add such a node"
}

// describeStranded returns why no new Pod can use a claim, and the remedy; empty if no reason is known.
func (o Observation) describeStranded(want Spec, c Claim) string {
	node, stranded := o.VolumeNodes.Stranded[c.Pod]
	if !stranded || c.Terminating {
		return ""
	}

	text := fmt.Sprintf("no new Pod can use the volume of %s, because %s", c.Pod, node.describe())
	if node.Problem >= NodeNotReady {
		text += fmt.Sprintf(" or, if the node is permanently lost, "+
			"discard that volume with kubectl delete pvc -n %s %s --wait=false", want.Namespace, c.Name)
	}
	return text
}

// describeBackupsElsewhere explains VolumeNodes.BackupsElsewhere.
func describeBackupsElsewhere(want Spec) string {
	return fmt.Sprintf("no schedulable node reaches both the backup volume and the volume of %s: "+
		"copy the backups to a bucket or a shared volume, or restore them into a new cluster", want.Pod(0))
}

// NeedsVolumeNodes reports whether the planner needs Observation.VolumeNodes.
func (o Observation) NeedsVolumeNodes(want Spec) bool {
	jobIsBlocked := o.Persisted.InPlace.InProgress() && o.Job != nil && o.Job.Blocked != ""
	hasRequest := o.hasRestoreRequest(want) || requestsRecovery(want, o)
	return o.StatefulSet != nil && (hasRequest || jobIsBlocked || o.isBlockedAfterRecovery(want))
}

// hasRestoreRequest reports whether the spec requests an in-place restore of this cluster that has not begun.
func (o Observation) hasRestoreRequest(want Spec) bool {
	named := string(want.InPlace.Request.ClusterID)
	return named != "" && named == o.Persisted.ClusterID && !o.Persisted.InPlace.InProgress()
}

// RestoreRecreation returns the dry run that decides whether a request for an in-place restore is refused, if there is
// such a request. The dry run cannot wait for a step, because a request gets its answer before it is confirmed.
func (o Observation) RestoreRecreation(want Spec) (_ Recreation, needed bool) {
	return newPod(want.Pod(0)), o.StatefulSet != nil && o.hasRestoreRequest(want)
}

// mayServe reports whether the cluster serves clients, or the operator cannot rule that out.
func (o Observation) mayServe() bool {
	if leader, ok := o.Leader(); ok {
		return leader.Report.Open
	}
	return o.verdict().Quorum != admin.QuorumLost
}

// checkPodsStop returns why a Pod would not stop; empty if no reason is known.
//
// Waiting for such a Pod would be worse than refusing. Its member may have newer data, and may even be serving clients
// beyond a partition. The return of its node would end the wait, so the operation would discard that data at the very
// moment at which it is available again.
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

// checkRestart returns why a cluster would stay down once its Pods are stopped for a restore; empty if no reason is
// known.
func checkRestart(want Spec, seen Observation) string {
	return cmp.Or(
		checkOldPods(want, seen),
		checkTemplate(want, seen),
		checkVolumes(want, seen),
		checkPendingPods(want, seen),
	)
}

// checkOldPods finds a Pod whose deletion is stuck, or whose successor the operator could not add to the cluster.
func checkOldPods(want Spec, seen Observation) string {
	for _, p := range seen.Pods {
		switch {
		case p.TerminatingReason != "":
			return fmt.Sprintf("Pod %s does not stop: %s", p.Name, p.TerminatingReason)
		case p.Ready && p.Report == nil && !p.Terminating && want.isDesired(p.Name):
			return fmt.Sprintf("%s is ready, but does not answer the operator%s", p.Name,
				withReason(p.UnreachableReason))
		}
	}
	return ""
}

// checkTemplate finds that no member has served with the template that all new Pods would get.
func checkTemplate(want Spec, seen Observation) string {
	proves := func(p Pod) bool { return p.Ready && !seen.outdated(p) }
	if !slices.ContainsFunc(seen.Pods, seen.outdated) || slices.ContainsFunc(seen.Pods, proves) {
		return ""
	}

	proven, image := seen.Persisted.Image, seen.templateImage()
	if proven == "" || proven == image {
		return "no member is ready with the new Pod template: wait for the rolling update, or revert the spec"
	}
	return fmt.Sprintf("no member is ready with image %s: wait for the rolling update, or roll it back with "+
		`kubectl patch raftcluster -n %s %s --type=merge -p '{"spec":{"image":%q}}'`,
		image, want.Namespace, want.Name, proven)
}

// checkVolumes finds a member's volume that no new Pod could use. The restore needs the first volume, and its
// cancellation needs the others.
func checkVolumes(want Spec, seen Observation) string {
	for _, c := range seen.Claims {
		inUse := want.Ordinal(c.Pod) < max(want.Replicas, seen.StatefulSet.Replicas)
		if why := seen.describeStranded(want, c); inUse && why != "" {
			return why
		}
	}

	if seen.VolumeNodes.BackupsElsewhere {
		return describeBackupsElsewhere(want)
	}
	return seen.VolumeNodes.Problem
}

// checkPendingPods finds a desired member whose Pod Kubernetes does not create or does not schedule. A Pod that has a
// node may fail because of its data, for which the restore is the remedy.
func checkPendingPods(want Spec, seen Observation) string {
	for _, blocked := range seen.Blocked {
		p, exists := seen.pod(blocked.Name)
		if !want.isDesired(blocked.Name) || (exists && !p.Unscheduled) {
			continue
		}

		text := fmt.Sprintf("Pod %s cannot run: %s; correct that", blocked.Name, blocked.Reason)
		if lower := want.Ordinal(blocked.Name); lower > 0 {
			text += "; or restore with fewer members after " + scaleCommand(want, lower)
		}
		return text
	}
	return ""
}

// scaleCommand returns the command that sets the largest odd number of replicas up to a positive limit.
func scaleCommand(want Spec, limit int32) string {
	if limit%2 == 0 {
		limit--
	}
	return fmt.Sprintf("kubectl scale raftcluster -n %s %s --replicas=%d", want.Namespace, want.Name, limit)
}
