package plan

import (
	"cmp"
	"fmt"
	"slices"

	"raftsman.dev/api/admin"
)

// A running Pod proves little about its successor: it keeps running on a cordoned node, and with a template that has
// since been replaced by a broken one. An in-place restore replaces all Pods at once, so it checks these first:
//
//	for the restore               it needs
//	the old Pods stop             their nodes are ready
//	the Job runs                  a node that reaches the first volume and the backups
//	the cluster opens             a working template, and a node for every desired member
//	a cancellation ends it        nodes for the volumes of a majority
//
// The checks only protect clients that are being served. They never keep a cluster that is down from being restored.

// NodeProblem is the reason why a node accepts no new Pod of a member. A higher value is harder to fix.
type NodeProblem int

// The problems of a node.
const (
	NodeCordoned NodeProblem = iota + 1
	NodeTainted
	NodeNotSelected
	NodeNotReady
	NodeDeleted
)

// UnusableNode is a node that accepts no new Pod of a member. The zero value is none.
type UnusableNode struct {
	Problem NodeProblem
	// Name is empty for NodeDeleted. Taint is the key of the taint for NodeTainted.
	Name, Taint string
}

// Scheduling is what the nodes reveal about new Pods. It is observed only if NeedsScheduling holds, and the operator
// may read nodes. The zero value has no known obstacle.
type Scheduling struct {
	// Stranded has the members whose volume no usable node reaches, each with the node that is easiest to fix.
	Stranded map[string]UnusableNode
	// Missing is a node without which only Room of the desired members can be scheduled.
	Missing UnusableNode
	Room    int32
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
	case NodeTainted:
		return fmt.Sprintf("node %s has a taint that the members do not tolerate: run kubectl taint node %[1]s %s-",
			n.Name, n.Taint)
	case NodeNotSelected:
		return fmt.Sprintf("spec.podTemplate does not select node %s: correct it or the node's labels", n.Name)
	case NodeNotReady:
		return fmt.Sprintf("node %s is not ready: bring it back", n.Name)
	}
	return "a required node does not exist: add that node"
}

// describeStranded returns why no new Pod can use a claim, and the remedy; empty if no reason is known.
func (o Observation) describeStranded(want Spec, c Claim) string {
	node, stranded := o.Scheduling.Stranded[c.Pod]
	if !stranded || c.Terminating {
		return ""
	}

	text := fmt.Sprintf("no new Pod can use the volume of %s, because %s", c.Pod, node.describe())
	if node.Problem >= NodeNotReady {
		text += fmt.Sprintf(" or, if the node is permanently lost, "+
			"discard that volume with kubectl delete pvc -n %s %s", want.Namespace, c.Name)
	}
	return text
}

// describeBackupsElsewhere explains Scheduling.BackupsElsewhere.
func describeBackupsElsewhere(want Spec) string {
	return fmt.Sprintf("no schedulable node reaches both the backup volume and the volume of %s: "+
		"copy the backups to a bucket or a shared volume, or restore them into a new cluster", want.Pod(0))
}

// NeedsScheduling reports whether the planner needs Observation.Scheduling.
func (o Observation) NeedsScheduling(want Spec) bool {
	jobIsBlocked := o.Persisted.InPlace.InProgress() && o.Job != nil && o.Job.Blocked != ""
	return o.StatefulSet != nil && (jobIsBlocked || o.hasRestoreRequest(want))
}

// hasRestoreRequest reports whether the spec requests an in-place restore of this cluster that has not begun.
func (o Observation) hasRestoreRequest(want Spec) bool {
	named := string(want.InPlace.Request.ClusterID)
	return named != "" && named == o.Persisted.ClusterID && !o.Persisted.InPlace.InProgress()
}

// RestoreRecreations returns the dry runs that decide whether a request for an in-place restore is refused. They
// cannot wait for a step, because a request gets its answer before it is confirmed.
func (o Observation) RestoreRecreations(want Spec) []Recreation {
	if o.StatefulSet == nil || !o.hasRestoreRequest(want) {
		return nil
	}

	all := []Recreation{newPod(want.Pod(0))}
	for _, c := range o.Claims {
		if _, stranded := o.Scheduling.Stranded[c.Pod]; stranded {
			all = append(all, newMember(c.Pod))
		}
	}
	return all
}

// mayServe reports whether the cluster serves clients, or the operator cannot rule that out.
func (o Observation) mayServe() bool {
	if leader, ok := o.Leader(); ok {
		return leader.Report.Open
	}
	return o.verdict().Quorum != admin.QuorumLost
}

// checkRestart returns why a cluster would stay down once its Pods are stopped for a restore; empty if no reason is
// known.
func checkRestart(want Spec, seen Observation) string {
	return cmp.Or(
		checkOldPods(want, seen),
		checkTemplate(want, seen),
		checkVolumes(want, seen),
		checkNewPods(want, seen),
	)
}

// checkOldPods finds a Pod that would not stop, or whose successor the operator could not add to the cluster.
func checkOldPods(want Spec, seen Observation) string {
	for _, p := range seen.Pods {
		switch {
		case p.NodeNotReady:
			return fmt.Sprintf("Pod %s would not stop, because node %s is not ready: bring it back or, if it is "+
				"powered off, run kubectl taint node %[2]s node.kubernetes.io/out-of-service=nodeshutdown:NoExecute",
				p.Name, p.Node)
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

// checkVolumes finds a volume that the restore or its cancellation needs, and that no new Pod could use.
func checkVolumes(want Spec, seen Observation) string {
	voters := seen.StatefulSet.Replicas
	if m := seen.Membership(); m != nil {
		voters = int32(len(m.Voters()))
	}

	remaining := voters
	for _, c := range seen.Claims {
		why := seen.describeStranded(want, c)
		if why == "" {
			continue
		}

		keepsVolume := c.Pod == want.Pod(0) || (want.isDesired(c.Pod) && !isReplaceable(seen, c))
		if keepsVolume {
			return why
		}

		if want.Ordinal(c.Pod) < seen.StatefulSet.Replicas {
			remaining--
		}
		if remaining < quorum(int(voters)) {
			return "if the restore failed, too few old members could start again: " + why
		}
	}

	if seen.Scheduling.BackupsElsewhere {
		return describeBackupsElsewhere(want)
	}
	return seen.Scheduling.Problem
}

// checkNewPods finds a desired member that would get no node, even with a new volume.
func checkNewPods(want Spec, seen Observation) string {
	orFewer := func(room int32) string {
		if room == 0 {
			return ""
		}
		return "; or restore with fewer members after " + scaleCommand(want, room)
	}

	if s := seen.Scheduling; s.Missing != (UnusableNode{}) {
		return fmt.Sprintf("only %d of %d members could be scheduled, because %s%s",
			s.Room, want.Replicas, s.Missing.describe(), orFewer(s.Room))
	}

	// A Pod that has a node may fail because of its data, for which the restore is the remedy.
	for _, blocked := range seen.Blocked {
		p, exists := seen.pod(blocked.Name)
		_, getsNewVolume := seen.Scheduling.Stranded[blocked.Name] // checkVolumes has accepted it
		if want.isDesired(blocked.Name) && (!exists || (p.Unscheduled && !getsNewVolume)) {
			return fmt.Sprintf("Pod %s cannot run: %s; correct that%s",
				blocked.Name, blocked.Reason, orFewer(want.Ordinal(blocked.Name)))
		}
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
