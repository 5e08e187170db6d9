package resource

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// NetworkPolicyKey returns the key of the cluster's NetworkPolicy. The name has a suffix, so that users can give their
// own policy the cluster's name.
func NetworkPolicyKey(c *api.RaftCluster) client.ObjectKey {
	return client.ObjectKey{Namespace: c.Namespace, Name: c.Name + "-member"}
}

// NetworkPolicy returns the policy that restricts connections to the members, or nil if the cluster should have none.
// The peer port admits only members, and the admin port only the operator. The client port and the metrics port admit
// the sources that spec.networkPolicy lists, and the cluster's Jobs.
//
// If the spec lists no clients, there is no neutral choice for the client port, because NetworkPolicies are additive:
// once any policy selects a Pod, the Pod accepts only the traffic that some policy allows. Allowing all clients would
// override the user's own policies, and allowing none would block every client. The choice is:
//
//	clients need a certificate   another policy selects the members   result
//	yes                          either                               the client port admits everyone
//	no                           yes (d.Isolated)                     it admits Jobs; that policy decides the rest
//	no                           no                                   the cluster gets no policy
func NetworkPolicy(c *api.RaftCluster, d Defaults) *networkingv1.NetworkPolicy {
	spec, authenticated := c.Spec.NetworkPolicy, clientsAuthenticated(c)
	if !d.NetworkPolicies || !api.IsEnabled(spec.Enabled) || (PolicyNeedsIsolation(c) && !d.Isolated) {
		return nil
	}

	members := metav1.LabelSelector{MatchLabels: ClusterLabel(c)}
	operator := networkingv1.NetworkPolicyPeer{
		NamespaceSelector: &metav1.LabelSelector{
			MatchLabels: map[string]string{corev1.LabelMetadataName: d.OperatorNamespace},
		},
		PodSelector: &metav1.LabelSelector{
			MatchLabels: map[string]string{api.LabelName: "raftsman", api.LabelComponent: "operator"},
		},
	}

	rules := []networkingv1.NetworkPolicyIngressRule{
		{From: []networkingv1.NetworkPolicyPeer{{PodSelector: &members}}, Ports: tcpPorts(PeerPort)},
		{From: []networkingv1.NetworkPolicyPeer{operator}, Ports: tcpPorts(AdminPort)},
	}
	// A rule with an empty From admits everyone. The rules for clients and for metrics are therefore added without
	// listed sources only if clients need a certificate.
	if len(spec.Clients) > 0 || authenticated {
		rules = append(rules, networkingv1.NetworkPolicyIngressRule{From: spec.Clients, Ports: tcpPorts(ClientPort)})
	}
	// Unless both ports are open to everyone, the cluster's Jobs (backups and helm test) need a rule of their own.
	if len(spec.Clients) > 0 || len(spec.Metrics) > 0 || !authenticated {
		jobs := networkingv1.NetworkPolicyPeer{PodSelector: &metav1.LabelSelector{MatchLabels: jobLabels(c)}}
		rules = append(rules, networkingv1.NetworkPolicyIngressRule{
			From:  []networkingv1.NetworkPolicyPeer{jobs},
			Ports: tcpPorts(ClientPort, MetricsPort),
		})
	}
	// Probes need no rule: a Pod always accepts connections from its node.
	if len(spec.Metrics) > 0 || authenticated {
		rules = append(rules, networkingv1.NetworkPolicyIngressRule{From: spec.Metrics, Ports: tcpPorts(MetricsPort)})
	}

	return &networkingv1.NetworkPolicy{
		TypeMeta:   metav1.TypeMeta{APIVersion: "networking.k8s.io/v1", Kind: "NetworkPolicy"},
		ObjectMeta: meta(c, NetworkPolicyKey(c).Name),
		Spec: networkingv1.NetworkPolicySpec{
			PodSelector: members,
			PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
			Ingress:     rules,
		},
	}
}

// PolicyNeedsIsolation reports whether the cluster gets a NetworkPolicy only if another policy already isolates its
// members (Defaults.Isolated).
func PolicyNeedsIsolation(c *api.RaftCluster) bool {
	return len(c.Spec.NetworkPolicy.Clients) == 0 && !clientsAuthenticated(c)
}

// clientsAuthenticated reports whether all members require client certificates, and the spec keeps that requirement. If
// the status has no mode yet, it uses the mode in the spec, which new members start with. The policy cannot wait for
// the members to report their mode, because a default-deny policy would keep the operator from querying them.
func clientsAuthenticated(c *api.RaftCluster) bool {
	wanted := cmp.Or(c.Spec.TLS.Clients, api.TLSRequire)
	return wanted == api.TLSRequire && cmp.Or(c.Status.TLS.Clients, wanted) == api.TLSRequire
}

func tcpPorts(numbers ...int32) []networkingv1.NetworkPolicyPort {
	var ports []networkingv1.NetworkPolicyPort
	for _, n := range numbers {
		ports = append(ports, networkingv1.NetworkPolicyPort{
			Protocol: new(corev1.ProtocolTCP),
			Port:     new(intstr.FromInt32(n)),
		})
	}
	return ports
}
