package resource

import (
	"slices"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"

	api "raftsman.dev/api/v1beta1"
)

// Each case checks whether the cluster gets a NetworkPolicy, and which ports that policy opens to all sources.
//
// A port is open to all only if clients need a certificate, and the spec lists no sources for that port. Clients need a
// certificate if the TLS mode is Require in both the spec and the status. An empty specMode means Require, and a new
// cluster has no statusMode yet. If clients may use plain text, the cluster gets a policy only if the spec lists
// clients or another policy already isolates the members.
func TestNetworkPolicyOpensOnlyAuthenticatedPorts(t *testing.T) {
	some := []networkingv1.NetworkPolicyPeer{{IPBlock: &networkingv1.IPBlock{CIDR: "192.0.2.0/24"}}}
	for name, x := range map[string]struct {
		specMode, statusMode api.TLSMode
		spec                 api.NetworkPolicySpec
		operatorOff          bool  // the operator creates no NetworkPolicies at all
		isolated             bool  // another policy already restricts connections to the members
		exists               bool  // whether the cluster must get a policy
		open                 []int // the ports that must be open to all sources
	}{
		"default": {statusMode: api.TLSRequire, exists: true, open: []int{ClientPort, MetricsPort}},
		"named clients": {
			statusMode: api.TLSRequire,
			spec:       api.NetworkPolicySpec{Clients: some},
			exists:     true,
			open:       []int{MetricsPort},
		},
		"named Prometheus": {
			statusMode: api.TLSRequire,
			spec:       api.NetworkPolicySpec{Metrics: some},
			exists:     true,
			open:       []int{ClientPort},
		},
		"disabled": {
			statusMode: api.TLSRequire,
			spec:       api.NetworkPolicySpec{Clients: some, Enabled: new(false)},
		},
		"disabled in the operator": {statusMode: api.TLSRequire, operatorOff: true},
		"new cluster":              {exists: true, open: []int{ClientPort, MetricsPort}},
		"new cluster, plain text":  {specMode: api.TLSAllow},
		"plain text, default-deny": {statusMode: api.TLSAllow, isolated: true, exists: true},
		"plain text":               {statusMode: api.TLSAllow},
		"moving to Require":        {specMode: api.TLSRequire, statusMode: api.TLSAllow},
		"leaving Require":          {specMode: api.TLSAllow, statusMode: api.TLSRequire},
		"plain text, named clients": {
			statusMode: api.TLSAllow,
			spec:       api.NetworkPolicySpec{Clients: some},
			exists:     true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := load(t, "testdata/demo.cr.yaml")
			c.Spec.TLS.Clients = x.specMode
			c.Status.TLS.Clients = x.statusMode
			c.Spec.NetworkPolicy = x.spec
			policy := NetworkPolicy(c, Defaults{NetworkPolicies: !x.operatorOff, Isolated: x.isolated})
			if (policy != nil) != x.exists {
				t.Fatalf("NetworkPolicy = %v, want a policy: %t", policy, x.exists)
			}
			if policy == nil {
				return
			}

			var open []int
			for _, rule := range policy.Spec.Ingress {
				for _, port := range rule.Ports {
					if len(rule.From) == 0 {
						open = append(open, port.Port.IntValue())
					}
				}
			}

			if !slices.Equal(open, x.open) {
				t.Errorf("ports %v are open to all, want %v", open, x.open)
			}
		})
	}
}

// Backups and helm test must be able to reach the client and metrics ports, whichever of the two the spec restricts.
func TestNetworkPolicyAdmitsJobs(t *testing.T) {
	some := []networkingv1.NetworkPolicyPeer{{IPBlock: &networkingv1.IPBlock{CIDR: "192.0.2.0/24"}}}
	for _, spec := range []api.NetworkPolicySpec{{Clients: some}, {Metrics: some}} {
		c := load(t, "testdata/demo.cr.yaml")
		c.Status.TLS.Clients = api.TLSRequire
		c.Spec.NetworkPolicy = spec

		admitted := map[int]bool{}
		for _, rule := range NetworkPolicy(c, Defaults{NetworkPolicies: true}).Spec.Ingress {
			forJobs := slices.ContainsFunc(rule.From, func(p networkingv1.NetworkPolicyPeer) bool {
				return p.PodSelector != nil && p.PodSelector.MatchLabels[api.LabelJobOf] == c.Name
			})
			for _, port := range rule.Ports {
				if forJobs || len(rule.From) == 0 {
					admitted[port.Port.IntValue()] = true
				}
			}
		}

		if len(admitted) != 2 || !admitted[ClientPort] || !admitted[MetricsPort] {
			t.Errorf("spec %+v: ports open to Jobs = %v, want %d and %d", spec, admitted, ClientPort, MetricsPort)
		}
	}
}
