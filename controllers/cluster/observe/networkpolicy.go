package observe

import (
	"context"
	"fmt"

	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// UnwantedPolicy returns the operator's NetworkPolicy for a cluster if it exists although the cluster must not have
// one; otherwise nil. It returns an error if the policy cannot be read.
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

func (o Observer) unwantedPolicy(ctx context.Context, s *Observation) error {
	policy, err := UnwantedPolicy(ctx, o.Objects, s.Cluster, o.Defaults)
	if policy != nil {
		s.Seen.Outdated = append(s.Seen.Outdated, plan.OutdatedObject{
			Kind:   "NetworkPolicy",
			Name:   policy.Name,
			Reason: "to be deleted",
		})
	}
	return err
}
