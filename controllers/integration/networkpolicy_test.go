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

// TestNetworkPolicy checks that the operator creates its policy, reverts edits, deletes it by either switch or when it
// would open an unauthenticated port, and leaves a user's policy of the same name alone.
func TestNetworkPolicy(t *testing.T) {
	const named = "{replicas: 1, networkPolicy: {clients: [{podSelector: {}}], metrics: [{namespaceSelector: {}}]}}"
	c := newCluster(t, "{replicas: 1}")
	change := func(spec string) {
		t.Helper()
		if err := c.apply(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		c.waitReady(t)
	}
	first := c.runOperator(t, func(o *controllers.Options) { o.NetworkPolicies = true })
	c.waitReady(t)
	c.waitSources(t, 1, 1, 0, 0)
	change("{replicas: 1, tls: {clients: Allow}}")
	c.waitSources(t)

	// Under default-deny the members need the policy for each other, the operator and Jobs. It opens no client port.
	c.create(t, &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "deny"}})
	c.waitSources(t, 1, 1, 1)
	c.kubectl(t, "delete", "networkpolicy", "deny")
	c.waitSources(t)

	change("{replicas: 1, tls: {clients: Require}}")
	err := c.suite.api.Get(t.Context(), client.ObjectKey{Namespace: c.namespace, Name: "demo-member"},
		&networkingv1.NetworkPolicy{})
	if err != nil {
		t.Errorf("the cluster is Ready without its policy: %v", err)
	}
	change(named)
	c.waitSources(t, 1, 1, 1, 1, 1)
	c.kubectl(t, "patch", "networkpolicy", "demo-member", "--type=merge", "-p", `{"spec":{"ingress":[{}]}}`)
	c.waitSources(t, 1, 1, 1, 1, 1)
	change("{replicas: 1, networkPolicy: {enabled: false}}")
	c.waitSources(t)
	change(named)
	c.waitSources(t, 1, 1, 1, 1, 1)

	first.cancel()
	c.runOperator(t)
	c.waitSources(t)

	c.create(t, &networkingv1.NetworkPolicy{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: c.namespace,
			Name:      "demo-member",
			Labels:    map[string]string{"raftsman.dev/cluster": c.name},
		},
		Spec: networkingv1.NetworkPolicySpec{Ingress: []networkingv1.NetworkPolicyIngressRule{{}}},
	})
	change("{replicas: 1, serviceTemplate: {metadata: {annotations: {a: b}}}}")
	c.waitSources(t, 0)
}

// waitSources waits until each rule of the members' NetworkPolicy names the given number of sources. Without numbers it
// waits until there is no policy.
func (c *cluster) waitSources(t *testing.T, want ...int) {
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
			return fmt.Errorf("the policy is %+v, error %v", policy.Spec, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
