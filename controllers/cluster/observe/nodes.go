package observe

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/resource"
)

// The labels of the nodes are read again after nodesMaxAge, and after nodesMinAge if a member runs on an unknown node.
// They rarely change, whereas a watch would receive every heartbeat of every node.
const (
	nodesMaxAge = time.Minute
	nodesMinAge = 10 * time.Second
)

// Nodes reads nodes from the API server. It is nil in an operator without rights outside its namespaces, which then
// relies on what the Pods show. Nodes matter only for the status, so errors count as unknown nodes.
type Nodes struct {
	Live client.Reader

	mu     sync.Mutex
	labels map[string]labels.Set // by the name of the node; replaced, never changed
	readAt time.Time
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
		return n.labels
	}

	n.labels = map[string]labels.Set{}
	for _, node := range list.Items {
		n.labels[node.Name] = labels.Merge(node.Labels, nil) // not nil
	}
	return n.labels
}

// isNotReady reports whether Kubernetes has lost contact with the node of a Pod.
func (n *Nodes) isNotReady(ctx context.Context, pod *corev1.Pod) bool {
	if n == nil {
		return resource.LostByNode(pod)
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	var node corev1.Node
	if err := n.Live.Get(ctx, client.ObjectKey{Name: pod.Spec.NodeName}, &node); err != nil {
		return resource.LostByNode(pod)
	}
	return !resource.NodeIsReady(&node)
}

// placement adds the nodes and zones of the Pods, and counts the zones in which members may run.
func (o Observer) placement(ctx context.Context, s *Observation) {
	var used []string
	for _, p := range s.pods {
		if p.Spec.NodeName != "" {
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

		// A member that serves while its Pod is not ready may have lost only its kubelet.
		suspicious := seen.Report == nil || (seen.Report.Ready && !seen.Ready)
		seen.NodeNotReady = seen.Node != "" && suspicious && o.Nodes.isNotReady(ctx, pod)
		if seen.NodeNotReady && seen.Report == nil {
			seen.UnreachableReason = "its node " + seen.Node + " is not ready"
		}
	}

	delete(zones, "")
	s.Seen.Zones = len(zones)
}
