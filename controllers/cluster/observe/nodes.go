package observe

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// The labels of the nodes are read again after nodesMaxAge, and after nodesMinAge if a member runs on an unknown node.
// They rarely change, whereas a watch would receive every heartbeat of every node.
const (
	nodesMaxAge = time.Minute
	nodesMinAge = 10 * time.Second
)

// Nodes reads nodes from the API server. It is nil in an operator without rights outside its namespaces, which then
// relies on what the Pods show. So does one that cannot read a node.
type Nodes struct {
	Live client.Reader

	mu     sync.Mutex
	labels map[string]labels.Set // by the name of the node; replaced, never changed
	readAt time.Time
	// stranded has the volumes that no node could reach in any list since a time, by name.
	stranded map[string]strandedVolume
}

// strandedVolume is a volume without a node. Kubernetes keeps no record of when a node was deleted.
type strandedVolume struct {
	volume         *corev1.PersistentVolume
	since, askedAt time.Time
}

// allLabels returns the labels of all nodes. wanted are nodes that should be among them.
func (n *Nodes) allLabels(ctx context.Context, wanted []string) map[string]labels.Set {
	if n == nil || len(wanted) == 0 {
		return nil
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	maxAge := nodesMaxAge
	if slices.ContainsFunc(wanted, func(name string) bool { return n.labels[name] == nil }) {
		maxAge = nodesMinAge
	}
	if time.Since(n.readAt) < maxAge {
		return n.labels
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("NodeList"))
	err := n.Live.List(ctx, list, &client.ListOptions{Raw: &metav1.ListOptions{ResourceVersion: "0"}})
	n.readAt = time.Now()
	if err != nil {
		logr.FromContextOrDiscard(ctx).Error(err, "cannot list the nodes; the status may lack the zones of members")
		clear(n.stranded) // their nodes may have returned
		return n.labels
	}

	n.labels = map[string]labels.Set{}
	for _, node := range list.Items {
		n.labels[node.Name] = labels.Merge(node.Labels, nil) // not nil
	}
	maps.DeleteFunc(n.stranded, func(_ string, s strandedVolume) bool {
		return time.Since(s.askedAt) > time.Hour || len(nodesReaching(s.volume, n.labels)) > 0
	})
	return n.labels
}

// read reads an object that has no namespace.
func (n *Nodes) read(ctx context.Context, name string, into client.Object) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	return n.Live.Get(ctx, client.ObjectKey{Name: name}, into)
}

// lostSince reports whether Kubernetes has lost contact with the node of a Pod, and since when. The time is zero if it
// is not known. outOfService reports that a person has declared the node as powered off.
func (n *Nodes) lostSince(ctx context.Context, pod *corev1.Pod) (since time.Time, lost, outOfService bool) {
	var node corev1.Node
	if n == nil || n.read(ctx, pod.Spec.NodeName, &node) != nil {
		return podTransition(pod), resource.LostByNode(pod), false
	}
	return nodeTransition(&node), !resource.NodeIsReady(&node), isOutOfService(&node)
}

// volumeLostSince is lostSince for a Pod that is not scheduled. Kubernetes creates such a Pod when a lost node is
// deleted or marked as out of service. Its node is the only one that can reach its volume, and may no longer be among
// nodes. A volume that several nodes can reach is not lost.
func (n *Nodes) volumeLostSince(
	ctx context.Context,
	pod *corev1.Pod,
	claim *corev1.PersistentVolumeClaim,
	nodes map[string]labels.Set,
) (time.Time, bool) {
	if len(nodes) == 0 || claim == nil || claim.Spec.VolumeName == "" {
		return time.Time{}, false
	}

	var volume corev1.PersistentVolume
	if err := n.read(ctx, claim.Spec.VolumeName, &volume); err != nil {
		logr.FromContextOrDiscard(ctx).Error(err, "cannot determine whether the node of a volume is lost",
			"pod", pod.Name)
		return time.Time{}, false
	}

	reaching := nodesReaching(&volume, nodes)
	if len(reaching) == 0 {
		return n.strandedSince(&volume), true
	}

	var node corev1.Node
	if len(reaching) > 1 || n.read(ctx, reaching[0], &node) != nil {
		return time.Time{}, false
	}
	return nodeTransition(&node), !resource.NodeIsReady(&node)
}

// strandedSince returns when this process first found no node for a volume.
func (n *Nodes) strandedSince(volume *corev1.PersistentVolume) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()

	s, known := n.stranded[volume.Name]
	s.askedAt = time.Now()
	if !known {
		s.volume, s.since = volume, s.askedAt
	}

	if n.stranded == nil {
		n.stranded = map[string]strandedVolume{}
	}
	n.stranded[volume.Name] = s
	return s.since
}

// nodesReaching returns the names of the nodes that the affinity of a volume does not exclude.
func nodesReaching(volume *corev1.PersistentVolume, nodes map[string]labels.Set) (names []string) {
	affinity := volume.Spec.NodeAffinity
	if affinity == nil || affinity.Required == nil {
		return slices.Collect(maps.Keys(nodes))
	}

	selector := nodeaffinity.NewLazyErrorNodeSelector(affinity.Required)
	for name, set := range nodes {
		matches, err := selector.Match(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: set}})
		if matches || err != nil {
			names = append(names, name)
		}
	}
	return names
}

// nodeTransition returns when the condition Ready of a node last changed; zero if it has none.
func nodeTransition(node *corev1.Node) time.Time {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.LastTransitionTime.Time
		}
	}
	return time.Time{}
}

// podTransition returns the same for a Pod.
func podTransition(pod *corev1.Pod) time.Time {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.LastTransitionTime.Time
		}
	}
	return time.Time{}
}

// placement adds the nodes and zones of the Pods, and counts the zones in which members may run.
func (o Observer) placement(ctx context.Context, s *Observation) {
	var used []string
	for _, p := range s.pods {
		// A missing node counts as an unknown one, so that a replacement is based on a recent list.
		if p.Spec.NodeName != "" || s.Want.ReplaceAfterNodeLoss > 0 {
			used = append(used, p.Spec.NodeName)
		}
	}
	nodes := o.Nodes.allLabels(ctx, used)

	zones := map[string]bool{}
	allowed := labels.SelectorFromSet(s.Cluster.Spec.PodTemplate.Spec.NodeSelector)
	for _, node := range nodes {
		if allowed.Matches(node) {
			zones[node[corev1.LabelTopologyZone]] = true
		}
	}

	for i := range s.pods {
		pod, seen := &s.pods[i], &s.Seen.Pods[i]
		seen.Node = pod.Spec.NodeName
		// Kubernetes 1.35 and later copy the label to the Pod.
		seen.Zone = cmp.Or(nodes[seen.Node][corev1.LabelTopologyZone], pod.Labels[corev1.LabelTopologyZone])
		zones[seen.Zone] = true

		o.nodeLoss(ctx, s, pod, seen, nodes)
	}

	delete(zones, "")
	s.Seen.Zones = len(zones)
}

// nodeLoss records whether a Pod has lost its node, and for how long. A healthy member causes no request.
func (o Observer) nodeLoss(
	ctx context.Context,
	s *Observation,
	pod *corev1.Pod,
	seen *plan.Pod,
	nodes map[string]labels.Set,
) {
	// A member that serves while its Pod is not ready may have lost only its kubelet.
	suspicious := seen.Report == nil || (seen.Report.Ready && !seen.Ready)

	var since time.Time
	var lost bool
	switch {
	case seen.Node != "" && suspicious:
		since, lost, seen.NodeOutOfService = o.Nodes.lostSince(ctx, pod)
		seen.NodeNotReady = lost
	case seen.Unscheduled && s.Want.ReplaceAfterNodeLoss > 0:
		since, lost = o.Nodes.volumeLostSince(ctx, pod, s.claims[pod.Name], nodes)
	}

	if lost && !since.IsZero() {
		// A Pod that tolerates the taints of a lost node may be scheduled there again. It gets the whole time, too.
		seen.NodeLostFor = min(time.Since(since), time.Since(pod.CreationTimestamp.Time))
	}
	if seen.NodeNotReady {
		seen.UnreachableReason = "" // the status names the node instead
	}
}
