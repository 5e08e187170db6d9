package observe

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// nodesPerPage bounds the memory for a list of whole nodes, each of which lists its images.
const nodesPerPage = 100

// Absences remembers the plan.Absences of every RaftCluster. They are lost when the process ends, so the wait for a
// node begins again. It is safe for concurrent use.
type Absences struct {
	// Poll is the longest planned time between two observations.
	Poll time.Duration

	clusters sync.Map // plan.Absences by types.NamespacedName
}

// record sets plan.Pod.AwaitedFor.
func (a *Absences) record(key types.NamespacedName, seen plan.Observation, now time.Time) {
	if a == nil {
		return
	}

	stored, _ := a.clusters.Load(key)
	last, _ := stored.(plan.Absences)

	// An observation waits for the member without a node, and may wait for that node.
	a.clusters.Store(key, last.Record(seen, now, a.Poll+2*requestTimeout))
}

// Forget drops what is known of a deleted RaftCluster.
func (a *Absences) Forget(key types.NamespacedName) { a.clusters.Delete(key) }

// candidates finds the nodes for the successors of the Pods that have waited long enough for their own.
func (o Observer) candidates(ctx context.Context, s *Observation) {
	for i := range s.Seen.Pods {
		p := &s.Seen.Pods[i]
		if !s.Want.GivesUpNode(*p) || s.set == nil {
			continue
		}
		if o.Nodes == nil {
			p.CandidatesProblem = "an operator with watchNamespaces cannot see whether a node is free"
			continue
		}

		nodes, err := o.Nodes.all(ctx)
		if err != nil {
			p.CandidatesProblem = Truncate(err.Error(), maxQuote)
			continue
		}
		p.Candidates = candidatesFor(resource.Pod(s.set, p.Name), s.pods, nodes)
	}
}

// all returns all nodes with the fields that scheduling depends on. They are at most nodesMinAge old.
func (n *Nodes) all(ctx context.Context) ([]corev1.Node, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if time.Since(n.listedAt) < nodesMinAge {
		return n.listed, nil
	}

	var all []corev1.Node
	for next, more := "", true; more; more = next != "" {
		page := &corev1.NodeList{}
		pageCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		err := n.Live.List(pageCtx, page, client.Limit(nodesPerPage), client.Continue(next))
		cancel()
		if err != nil {
			return nil, fmt.Errorf("the nodes cannot be listed (%w)", err)
		}

		for _, node := range page.Items {
			all = append(all, corev1.Node{
				ObjectMeta: metav1.ObjectMeta{Name: node.Name, Labels: node.Labels},
				Spec:       node.Spec,
				Status:     corev1.NodeStatus{Conditions: node.Status.Conditions},
			})
		}
		next = page.Continue
	}

	n.listed, n.listedAt = all, time.Now()
	return all, nil
}

// candidatesFor returns the ready nodes on which the constraints of a Pod allow it to run beside the other members. It
// knows neither the free resources of a node nor the Pods of other applications.
func candidatesFor(pod *corev1.Pod, members []corev1.Pod, nodes []corev1.Node) (found []plan.Node) {
	affinity := nodeaffinity.GetRequiredNodeAffinity(pod)
	selected := slices.DeleteFunc(slices.Clone(nodes), func(node corev1.Node) bool {
		matches, _ := affinity.Match(&node) // an invalid term matches nothing
		return !matches
	})

	var taken []labels.Set // the labels of the node of each other member
	for _, p := range members {
		i := slices.IndexFunc(nodes, func(node corev1.Node) bool { return node.Name == p.Spec.NodeName })
		if i >= 0 && p.Name != pod.Name {
			taken = append(taken, nodes[i].Labels)
		}
	}
	limits := topologyLimits(pod, selected, taken)

	for _, node := range selected {
		isFull := func(l topologyLimit) bool { return countIn(taken, l.key, node.Labels) >= l.members }
		usable := resource.NodeIsReady(&node) && !node.Spec.Unschedulable && tolerates(pod, &node)
		if usable && !slices.ContainsFunc(limits, isFull) {
			found = append(found, plan.Node{Name: node.Name, Zone: node.Labels[corev1.LabelTopologyZone]})
		}
	}
	return found
}

// topologyLimit is the most members that may run on the nodes with the same value of a label.
type topologyLimit struct {
	key     string
	members int
}

// topologyLimits returns the limits that follow from the required anti-affinity and spread constraints of a member.
func topologyLimits(pod *corev1.Pod, nodes []corev1.Node, taken []labels.Set) (limits []topologyLimit) {
	selectsMembers := func(s *metav1.LabelSelector) bool {
		selector, err := metav1.LabelSelectorAsSelector(s)
		return err == nil && selector.Matches(labels.Set(pod.Labels))
	}

	if a := pod.Spec.Affinity; a != nil && a.PodAntiAffinity != nil {
		for _, term := range a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
			if selectsMembers(term.LabelSelector) {
				limits = append(limits, topologyLimit{key: term.TopologyKey, members: 1})
			}
		}
	}

	for _, c := range pod.Spec.TopologySpreadConstraints {
		if c.WhenUnsatisfiable == corev1.DoNotSchedule && selectsMembers(c.LabelSelector) {
			most := fewestMembers(pod, c, nodes, taken) + int(c.MaxSkew)
			limits = append(limits, topologyLimit{key: c.TopologyKey, members: most})
		}
	}
	return limits
}

// fewestMembers returns the number of members in the emptiest domain of a constraint. By default the scheduler counts
// the domain of a lost node, too.
func fewestMembers(pod *corev1.Pod, c corev1.TopologySpreadConstraint, nodes []corev1.Node, taken []labels.Set) int {
	honorsTaints := ptr.Deref(c.NodeTaintsPolicy, "") == corev1.NodeInclusionPolicyHonor
	domains := map[string]int{}
	for _, node := range nodes {
		domain, labelled := node.Labels[c.TopologyKey]
		if labelled && (!honorsTaints || tolerates(pod, &node)) {
			domains[domain] = countIn(taken, c.TopologyKey, node.Labels)
		}
	}

	if len(domains) < int(ptr.Deref(c.MinDomains, 1)) {
		return 0
	}
	return slices.Min(slices.Collect(maps.Values(domains)))
}

// countIn returns how many of the taken nodes have the same value of a label as a node.
func countIn(taken []labels.Set, key string, node labels.Set) (n int) {
	for _, other := range taken {
		if other.Has(key) && other[key] == node[key] {
			n++
		}
	}
	return n
}

// tolerates reports whether no taint of a node keeps a Pod away.
func tolerates(pod *corev1.Pod, node *corev1.Node) bool {
	return !slices.ContainsFunc(node.Spec.Taints, func(taint corev1.Taint) bool {
		covers := func(t corev1.Toleration) bool { return t.ToleratesTaint(logr.Discard(), &taint, true) }
		return taint.Effect != corev1.TaintEffectPreferNoSchedule && !slices.ContainsFunc(pod.Spec.Tolerations, covers)
	})
}
