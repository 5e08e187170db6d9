//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers"
)

// The tests recognize a NetworkPolicy by the number of sources in each of its ingress rules, where 0 admits everyone.
// The comments list the rules in order.
var (
	openToAll    = []int{1, 1, 0, 0}    // peers, operator, all clients, all metrics scrapers
	onlyInternal = []int{1, 1, 1}       // peers, operator, Jobs
	restricted   = []int{1, 1, 1, 1, 1} // peers, operator, listed clients, Jobs, listed metrics scrapers
)

// The operator creates its NetworkPolicy and reverts edits to it. It deletes the policy if the spec or the operator's
// option disables it, or if it would open an unauthenticated port. It leaves a user's policy with the same name alone.
func TestNetworkPolicy(t *testing.T) {
	const withSources = "{replicas: 1, " +
		"networkPolicy: {clients: [{podSelector: {}}], metrics: [{namespaceSelector: {}}]}}"
	c := newCluster(t, "{replicas: 1}")
	change := func(spec string) {
		t.Helper()
		c.setSpec(t, spec)
		c.waitReady(t)
	}

	// By default, the rules for clients and metrics admit all sources, which is safe only while TLS is required.
	first := c.runOperator(t, func(o *controllers.Options) { o.NetworkPolicies = true })
	c.waitReady(t)
	c.waitPolicySourceCounts(t, openToAll...)
	change("{replicas: 1, tls: {clients: Allow}}")
	c.waitNoPolicy(t)

	// Under a default-deny policy, the members need a policy that admits each other, the operator and Jobs. It opens no
	// client port.
	c.create(t, &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "deny"}})
	c.waitPolicySourceCounts(t, onlyInternal...)
	c.kubectl(t, "delete", "networkpolicy", "deny")
	c.waitNoPolicy(t)

	// The policy must exist by the time that the cluster is Ready.
	change("{replicas: 1, tls: {clients: Require}}")
	err := c.suite.api.Get(t.Context(), client.ObjectKey{Namespace: c.namespace, Name: "demo-member"},
		&networkingv1.NetworkPolicy{})
	if err != nil {
		t.Errorf("reading the NetworkPolicy of a Ready cluster: error = %v, want it to exist", err)
	}

	// With the sources listed in the spec, every rule is restricted.
	change(withSources)
	c.waitPolicySourceCounts(t, restricted...)

	// An edit that admits all sources is reverted.
	c.kubectl(t, "patch", "networkpolicy", "demo-member", "--type=merge", "-p", `{"spec":{"ingress":[{}]}}`)
	c.waitPolicySourceCounts(t, restricted...)

	// The spec can disable the policy, and enable it again.
	change("{replicas: 1, networkPolicy: {enabled: false}}")
	c.waitNoPolicy(t)
	change(withSources)
	c.waitPolicySourceCounts(t, restricted...)

	// An operator without the option deletes the policy.
	first.cancel()
	c.runOperator(t)
	c.waitNoPolicy(t)

	// A user's policy with the same name is kept. It has one rule without sources. The spec change only makes the
	// test wait for another reconcile.
	c.create(t, &networkingv1.NetworkPolicy{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: c.namespace,
			Name:      "demo-member",
			Labels:    map[string]string{"raftsman.dev/cluster": c.name},
		},
		Spec: networkingv1.NetworkPolicySpec{Ingress: []networkingv1.NetworkPolicyIngressRule{{}}},
	})
	change("{replicas: 1, serviceTemplate: {metadata: {annotations: {a: b}}}}")
	c.waitPolicySourceCounts(t, 0)
}

// waitNoPolicy waits until the members have no NetworkPolicy.
func (c *cluster) waitNoPolicy(t *testing.T) {
	t.Helper()
	c.waitPolicySourceCounts(t)
}

// waitPolicySourceCounts waits until the members' NetworkPolicy has one ingress rule for each number in want, with that
// many sources. A rule with 0 sources admits all. Without numbers, it waits until there is no policy.
func (c *cluster) waitPolicySourceCounts(t *testing.T, want ...int) {
	t.Helper()
	err := wait(t.Context(), waitLimit, fmt.Sprintf("rules with %v sources", want), func() error {
		policy := &networkingv1.NetworkPolicy{}
		err := c.suite.api.Get(t.Context(), client.ObjectKey{Namespace: c.namespace, Name: c.name + "-member"}, policy)
		if err != nil && len(want) == 0 {
			return client.IgnoreNotFound(err)
		}

		var got []int
		for _, rule := range policy.Spec.Ingress {
			got = append(got, len(rule.From))
		}

		if len(want) == 0 || !slices.Equal(got, want) {
			return fmt.Errorf("source counts = %v (error %v), want %v; policy: %+v", got, err, want, policy.Spec)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
