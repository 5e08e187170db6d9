package observe

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// preflight records the obstacles that Kubernetes reports for the Pods that a restore or a recovery would have to
// start: volumes whose nodes are unusable, and objects that the API server would reject.
//
// It does not try to predict the scheduler's decisions. They depend on admission, on other Pods and on the scheduler's
// configuration, and a wrong prediction would reject a restore that would have worked.
func (o Observer) preflight(ctx context.Context, s *Observation) {
	if o.Nodes != nil && s.Seen.NeedsVolumeNodes(s.Want) {
		// Ignore a missing permission. It is permanent, and would otherwise prevent every restore.
		if err := o.volumeNodes(ctx, s); err != nil && !apierrors.IsForbidden(err) {
			s.Seen.VolumeNodes.Problem = Truncate(fmt.Sprintf("cannot check the nodes: %v; try again", err), maxQuote)
		}
	}

	if r, needed := s.Seen.RestoreRecreation(s.Want); needed {
		o.tryRecreation(ctx, s, r)
	}
}

// volumeNodes finds the stranded members, and records them in s.Seen.VolumeNodes. A member is stranded if its volume,
// such as a local or zonal disk, can be attached only to nodes that cannot run new Pods. Any error comes from the API
// server.
func (o Observer) volumeNodes(ctx context.Context, s *Observation) error {
	list := &corev1.NodeList{}
	if err := o.Live.List(ctx, list); err != nil || len(list.Items) == 0 {
		return err
	}

	seen := &s.Seen.VolumeNodes
	seen.Stranded = map[string]model.UnusableNode{}
	for _, c := range s.Seen.Claims {
		reaching, err := o.nodesOfClaim(ctx, s.claims[c.Pod], list.Items)
		if err != nil {
			return err
		}

		if node, stranded := leastUnusable(reaching); stranded {
			seen.Stranded[c.Pod] = node
		} else if c.Pod == s.Want.Pod(0) && !c.Terminating {
			// An in-place restore writes to the first member's volume, so one node must reach both that volume and the
			// backups.
			if seen.BackupsElsewhere, err = o.backupsElsewhere(ctx, s, reaching); err != nil {
				return err
			}
		}
	}
	return nil
}

// backupsElsewhere reports whether the in-place restore reads its backups from a volume that none of the usable nodes
// in nodes can reach.
func (o Observer) backupsElsewhere(ctx context.Context, s *Observation, nodes []corev1.Node) (bool, error) {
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
	if err != nil {
		return false, err
	}
	_, stranded := leastUnusable(reaching)
	return stranded, nil
}

// nodesOfClaim returns the subset of nodes that can reach the claim's volume. It returns all nodes if the claim has no
// volume.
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

// leastUnusable returns the node that would be easiest to make usable. allUnusable is false if any node is already
// usable. NodeProblem values increase with the difficulty of the fix, starting at NodeUsable. If nodes is empty, the
// problem is NodeMissing.
func leastUnusable(nodes []corev1.Node) (least model.UnusableNode, allUnusable bool) {
	least.Problem = model.NodeMissing
	for i := range nodes {
		problem := nodeProblem(&nodes[i])
		if problem < least.Problem {
			least = model.UnusableNode{Problem: problem, Name: nodes[i].Name}
		}
	}
	return least, least.Problem != model.NodeUsable
}

// nodeProblem returns why node cannot run new Pods, according to the Node object alone, or NodeUsable if it can.
func nodeProblem(node *corev1.Node) model.NodeProblem {
	switch {
	case isOutOfService(node):
		return model.NodeOutOfService
	case !resource.NodeIsReady(node):
		return model.NodeNotReady
	case node.Spec.Unschedulable:
		return model.NodeCordoned
	}
	return model.NodeUsable
}

// isOutOfService reports whether an administrator has declared node powered off with the out-of-service taint
// (KEP-2268). Like Kubernetes, it ignores the taint on a node that is ready.
func isOutOfService(node *corev1.Node) bool {
	declares := func(taint corev1.Taint) bool { return taint.Key == corev1.TaintNodeOutOfService }
	return !resource.NodeIsReady(node) && slices.ContainsFunc(node.Spec.Taints, declares)
}
