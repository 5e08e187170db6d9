package observe

import (
	"context"
	"fmt"
	"slices"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// WithIsolation returns d with the field Isolated set for cluster c. A cluster is isolated if another NetworkPolicy
// already restricts ingress to its members.
//
// This matters only if the spec lists no clients and clients need not authenticate. The operator then creates its own
// policy only for an isolated cluster. In all other cases, WithIsolation returns d unchanged. It returns an error if it
// cannot list the namespace's NetworkPolicies.
func WithIsolation(
	ctx context.Context,
	from client.Reader,
	c *api.RaftCluster,
	d resource.Defaults,
) (resource.Defaults, error) {
	if !d.NetworkPolicies || !resource.PolicyNeedsIsolation(c) {
		return d, nil
	}

	policies := &networkingv1.NetworkPolicyList{}
	if err := from.List(ctx, policies, client.InNamespace(c.Namespace)); err != nil {
		return d, fmt.Errorf("list the NetworkPolicies of namespace %s: %w", c.Namespace, err)
	}

	member := resource.Pod(resource.StatefulSet(c, d, resource.Sizes{}), c.Name+"-0")
	d.Isolated = slices.ContainsFunc(policies.Items, func(p networkingv1.NetworkPolicy) bool {
		selector, err := metav1.LabelSelectorAsSelector(&p.Spec.PodSelector)
		selectsMembers := err == nil && selector.Matches(labels.Set(member.Labels))
		restrictsIngress := slices.Contains(p.Spec.PolicyTypes, networkingv1.PolicyTypeIngress)
		return selectsMembers && restrictsIngress && !resource.BelongsTo(c, &p)
	})
	return d, nil
}

// UnwantedPolicy returns the NetworkPolicy that the operator created for cluster c, if it still exists although the
// cluster should no longer have one. Otherwise it returns nil. It returns an error if the policy cannot be read.
func UnwantedPolicy(
	ctx context.Context,
	from client.Reader,
	c *api.RaftCluster,
	d resource.Defaults,
) (*networkingv1.NetworkPolicy, error) {
	if resource.NetworkPolicy(c, d) != nil {
		return nil, nil
	}
	policy, key := &networkingv1.NetworkPolicy{}, resource.NetworkPolicyKey(c)
	if err := from.Get(ctx, key, policy); err != nil {
		return nil, client.IgnoreNotFound(fmt.Errorf("read NetworkPolicy %s: %w", key, err))
	}
	if !resource.BelongsTo(c, policy) {
		return nil, nil
	}
	return policy, nil
}

// unwantedPolicy records an unwanted NetworkPolicy as outdated, so that the next apply deletes it.
func (o Observer) unwantedPolicy(ctx context.Context, s *Observation) error {
	policy, err := UnwantedPolicy(ctx, o.Objects, s.Cluster, o.Defaults)
	if policy != nil {
		s.Seen.Outdated = append(s.Seen.Outdated, model.OutdatedObject{
			Kind:   "NetworkPolicy",
			Name:   policy.Name,
			Reason: "to be deleted",
		})
	}
	return err
}
