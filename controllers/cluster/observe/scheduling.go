package observe

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// restoreObstacles records what would keep the Pods of an in-place restore from running.
//
// The scheduler has no dry run. The members have been scheduled before, so it is enough to look for nodes that have
// become unusable since. Free CPU and memory are not considered.
func (o Observer) restoreObstacles(ctx context.Context, s *Observation) {
	if o.Nodes != nil && s.Seen.NeedsScheduling(s.Want) {
		// A missing permission lasts, and must not rule out every restore.
		if err := o.scheduling(ctx, s); err != nil && !apierrors.IsForbidden(err) {
			s.Seen.Scheduling.Problem = Truncate(fmt.Sprintf("cannot check the nodes: %v; try again", err), maxQuote)
		}
	}

	for _, r := range s.Seen.RestoreRecreations(s.Want) {
		o.tryRecreation(ctx, s, r)
	}
}

// scheduling sets plan.Observation.Scheduling. Errors come from the API server.
func (o Observer) scheduling(ctx context.Context, s *Observation) error {
	list := &corev1.NodeList{}
	if err := o.Live.List(ctx, list); err != nil || len(list.Items) == 0 {
		return err
	}

	nodes, seen := list.Items, &s.Seen.Scheduling
	pod := resource.Pod(s.set, s.Want.Pod(0))
	if room, missing := roomFor(pod, nodes, s.Want.Replicas); room < s.Want.Replicas {
		seen.Room, seen.Missing = room, missing
	}

	seen.Stranded = map[string]plan.UnusableNode{}
	for _, c := range s.Seen.Claims {
		reaching, err := o.nodesOfClaim(ctx, s.claims[c.Pod], nodes)
		if err != nil {
			return err
		}

		if obstacle := smallestObstacle(pod, reaching); obstacle.Problem != 0 {
			seen.Stranded[c.Pod] = obstacle
		} else if c.Pod == pod.Name && !c.Terminating {
			if seen.BackupsElsewhere, err = o.backupsElsewhere(ctx, s, pod, reaching); err != nil {
				return err
			}
		}
	}
	return nil
}

// backupsElsewhere reports whether the restore reads a volume that a Pod cannot use on any of some nodes.
func (o Observer) backupsElsewhere(
	ctx context.Context, s *Observation, pod *corev1.Pod, nodes []corev1.Node,
) (bool, error) {
	from := s.Want.InPlace.Restore.Spec.From
	if from == nil || from.Volume == nil {
		return false, nil
	}

	claim := &corev1.PersistentVolumeClaim{}
	key := client.ObjectKey{Namespace: s.Cluster.Namespace, Name: string(from.Volume.ClaimName)}
	if err := o.Live.Get(ctx, key, claim); err != nil {
		return false, err
	}

	reaching, err := o.nodesOfClaim(ctx, claim, nodes)
	return err == nil && smallestObstacle(pod, reaching).Problem != 0, err
}

// nodesOfClaim returns those of some nodes that can reach the volume of a claim; all of them if it has no volume.
func (o Observer) nodesOfClaim(
	ctx context.Context, claim *corev1.PersistentVolumeClaim, nodes []corev1.Node,
) ([]corev1.Node, error) {
	if claim.Spec.VolumeName == "" {
		return nodes, nil
	}

	volume := &corev1.PersistentVolume{}
	if err := o.Nodes.read(ctx, claim.Spec.VolumeName, volume); err != nil {
		return nodes, client.IgnoreNotFound(err)
	}

	all := map[string]labels.Set{}
	for i := range nodes {
		all[nodes[i].Name] = nodes[i].Labels
	}
	reaching := sets.New(nodesReaching(volume, all)...)
	return slices.DeleteFunc(slices.Clone(nodes), func(n corev1.Node) bool { return !reaching.Has(n.Name) }), nil
}

// selectedBy returns the nodes that match the node selector and the node affinity of a Pod.
func selectedBy(pod *corev1.Pod, nodes []corev1.Node) []corev1.Node {
	affinity := nodeaffinity.GetRequiredNodeAffinity(pod)
	return slices.DeleteFunc(slices.Clone(nodes), func(n corev1.Node) bool {
		matches, err := affinity.Match(&n)
		return !matches && err == nil
	})
}

// smallestObstacle returns the node that is easiest to fix if none of some nodes accepts a Pod, and otherwise zero.
func smallestObstacle(pod *corev1.Pod, nodes []corev1.Node) plan.UnusableNode {
	if len(nodes) == 0 {
		return plan.UnusableNode{Problem: plan.NodeDeleted}
	}

	selected := selectedBy(pod, nodes)
	if len(selected) == 0 {
		return plan.UnusableNode{Problem: plan.NodeNotSelected, Name: nodes[0].Name}
	}

	var all []plan.UnusableNode
	for i := range selected {
		all = append(all, obstacleOf(pod, &selected[i]))
	}
	return slices.MinFunc(all, func(a, b plan.UnusableNode) int { return cmp.Compare(a.Problem, b.Problem) })
}

// obstacleOf returns why a node does not accept a Pod that selects it; zero if it does.
func obstacleOf(pod *corev1.Pod, node *corev1.Node) plan.UnusableNode {
	repels := func(taint corev1.Taint) bool {
		tolerates := func(t corev1.Toleration) bool { return t.ToleratesTaint(logr.Discard(), &taint, true) }
		return taint.Effect != corev1.TaintEffectPreferNoSchedule &&
			!slices.ContainsFunc(pod.Spec.Tolerations, tolerates)
	}
	cordon := corev1.Taint{Key: corev1.TaintNodeUnschedulable, Effect: corev1.TaintEffectNoSchedule}

	switch {
	case !resource.NodeIsReady(node):
		return plan.UnusableNode{Problem: plan.NodeNotReady, Name: node.Name}
	case node.Spec.Unschedulable && repels(cordon):
		return plan.UnusableNode{Problem: plan.NodeCordoned, Name: node.Name}
	}

	for _, taint := range node.Spec.Taints {
		if taint.Key != cordon.Key && repels(taint) { // Kubernetes removes that one shortly after an uncordon
			return plan.UnusableNode{Problem: plan.NodeTainted, Name: node.Name, Taint: taint.Key}
		}
	}
	return plan.UnusableNode{}
}

// roomFor returns how many of the wanted members fit on the usable nodes, given the rules that keep members apart. If
// those are too few, it also returns a node that would make room.
func roomFor(pod *corev1.Pod, nodes []corev1.Node, wanted int32) (room int32, missing plan.UnusableNode) {
	room, nodes = wanted, selectedBy(pod, nodes)
	for _, rule := range spreadRules(pod, nodes, wanted) {
		usable, unusable := usableDomains(pod, nodes, rule.TopologyKey)

		// The skew is measured against the emptiest domain. An unusable or a missing domain stays empty.
		countsUnusable := ptr.Deref(rule.NodeTaintsPolicy, "") != corev1.NodeInclusionPolicyHonor
		hasEmptyDomain := (countsUnusable && len(unusable) > 0) || usable < ptr.Deref(rule.MinDomains, 1)
		if fit := usable * rule.MaxSkew; hasEmptyDomain && fit < room {
			room, missing = fit, smallestObstacle(pod, unusable)
		}
	}
	return room, missing
}

// usableDomains counts the values of a label among the nodes that accept a Pod. It also returns the nodes that
// have another value.
func usableDomains(pod *corev1.Pod, nodes []corev1.Node, label string) (usable int32, others []corev1.Node) {
	values := sets.New[string]()
	for i := range nodes {
		if value, labelled := nodes[i].Labels[label]; labelled && obstacleOf(pod, &nodes[i]).Problem == 0 {
			values.Insert(value)
		}
	}

	for i := range nodes {
		if value, labelled := nodes[i].Labels[label]; labelled && !values.Has(value) {
			others = append(others, nodes[i])
		}
	}
	return int32(values.Len()), others
}

// spreadRules returns the required rules that keep members apart. Anti-affinity is expressed as a spread constraint
// that needs a domain for each member.
func spreadRules(pod *corev1.Pod, nodes []corev1.Node, members int32) []corev1.TopologySpreadConstraint {
	rules := slices.Clone(pod.Spec.TopologySpreadConstraints)
	if a := pod.Spec.Affinity; a != nil && a.PodAntiAffinity != nil {
		for _, term := range a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
			if slices.ContainsFunc(nodes, func(n corev1.Node) bool { return n.Labels[term.TopologyKey] == "" }) {
				continue // a node without the label takes any number of members
			}
			rules = append(rules, corev1.TopologySpreadConstraint{
				TopologyKey:   term.TopologyKey,
				LabelSelector: term.LabelSelector,
				MaxSkew:       1,
				MinDomains:    &members,
			})
		}
	}

	return slices.DeleteFunc(rules, func(rule corev1.TopologySpreadConstraint) bool {
		selector, err := metav1.LabelSelectorAsSelector(rule.LabelSelector)
		selectsMembers := err == nil && selector.Matches(labels.Set(pod.Labels))
		return rule.WhenUnsatisfiable == corev1.ScheduleAnyway || !selectsMembers
	})
}
