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

	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// The cached node labels are refreshed after nodesMaxAge, or already after nodesMinAge if a member runs on a node that
// is not in the cache. Polling is cheaper than a watch, because labels rarely change, whereas a watch would receive
// every heartbeat of every node.
const (
	nodesMaxAge = time.Minute
	nodesMinAge = 10 * time.Second
)

// Nodes reads nodes from the API server and caches their labels. The operator uses it to find the zones of members, and
// to detect that a member's node is lost.
//
// A nil Nodes stands for an operator without permissions outside its namespaces. Such an operator relies on the Pods'
// status instead, and so does an operator that fails to read a node.
type Nodes struct {
	Live client.Reader

	mu     sync.Mutex
	labels map[string]labels.Set // keyed by node name; the map is replaced, never modified
	readAt time.Time
	// stranded holds, by name, the volumes that no node could reach in any recent list of nodes.
	stranded map[string]strandedVolume
}

// strandedVolume is a volume that no existing node can reach. The operator records since when, because Kubernetes keeps
// no record of when a node was deleted. askedAt is when the entry was last used.
type strandedVolume struct {
	volume         *corev1.PersistentVolume
	since, askedAt time.Time
}

// allLabels returns the labels of all nodes, keyed by node name. wanted lists the nodes that the caller expects: if one
// of them is not in the cache, the cache is refreshed sooner.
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
		clear(n.stranded) // the volumes' nodes may have returned
		return n.labels
	}

	n.labels = map[string]labels.Set{}
	for _, node := range list.Items {
		n.labels[node.Name] = labels.Merge(node.Labels, nil) // never nil, even for a node without labels
	}
	maps.DeleteFunc(n.stranded, func(_ string, s strandedVolume) bool {
		return time.Since(s.askedAt) > time.Hour || len(nodesReaching(s.volume, n.labels)) > 0
	})
	return n.labels
}

// read reads the named cluster-scoped object.
func (n *Nodes) read(ctx context.Context, name string, into client.Object) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	return n.Live.Get(ctx, client.ObjectKey{Name: name}, into)
}

// lostSince reports whether Kubernetes has lost contact with the node of pod, and since when. The time is zero if it is
// unknown. outOfService is true if an administrator has declared the node powered off.
func (n *Nodes) lostSince(ctx context.Context, pod *corev1.Pod) (since time.Time, lost, outOfService bool) {
	var node corev1.Node
	if n == nil || n.read(ctx, pod.Spec.NodeName, &node) != nil {
		return podTransition(pod), resource.LostByNode(pod), false
	}
	return nodeTransition(&node), !resource.NodeIsReady(&node), isOutOfService(&node)
}

// volumeLostSince is like lostSince, for an unscheduled Pod. Kubernetes creates such a Pod when the lost node is
// deleted or tainted as out of service. The Pod has no node, so the result depends on how many nodes can reach its
// volume:
//   - None: the volume's node was deleted, and counts as lost since the operator first noticed that.
//   - One: the volume is lost if that node is not ready.
//   - Several: the volume is not lost.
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

// strandedSince returns when this process first found that no node can reach volume.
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

// nodesReaching returns the names of the nodes that the volume's node affinity does not exclude.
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

// nodeTransition returns when the node's Ready condition last changed, or the zero time if it has no such condition.
func nodeTransition(node *corev1.Node) time.Time {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.LastTransitionTime.Time
		}
	}
	return time.Time{}
}

// podTransition returns when the Pod's Ready condition last changed, or the zero time if it has no such condition.
func podTransition(pod *corev1.Pod) time.Time {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.LastTransitionTime.Time
		}
	}
	return time.Time{}
}

// placement records the node and zone of each Pod, and counts the zones in which members can run.
func (o Observer) placement(ctx context.Context, s *Observation) {
	var used []string
	for _, p := range s.pods {
		// An unscheduled Pod adds the empty name, which counts as an unknown node. This refreshes the node list sooner,
		// so that a decision to replace the member is based on recent data.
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
		// Kubernetes 1.35 and later copy the zone label to the Pod.
		seen.Zone = cmp.Or(nodes[seen.Node][corev1.LabelTopologyZone], pod.Labels[corev1.LabelTopologyZone])
		zones[seen.Zone] = true

		o.nodeLoss(ctx, s, pod, seen, nodes)
	}

	delete(zones, "")
	s.Seen.Zones = len(zones)
}

// nodeLoss records in seen whether pod has lost its node, and for how long. It sends no request for a healthy member.
func (o Observer) nodeLoss(
	ctx context.Context,
	s *Observation,
	pod *corev1.Pod,
	seen *model.Pod,
	nodes map[string]labels.Set,
) {
	// Read the node only if the member does not respond, or if it serves although its Pod is not ready. The latter
	// suggests that the node's kubelet is down.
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
		// A Pod that tolerates the taints of a lost node may be scheduled there again. The time is then counted from
		// the Pod's creation.
		seen.NodeLostFor = min(time.Since(since), time.Since(pod.CreationTimestamp.Time))
	}
	if seen.NodeNotReady {
		seen.UnreachableReason = "" // the status reports the node instead
	}
}
