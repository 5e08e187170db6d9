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

// NetworkPolicyKey names the NetworkPolicy of a cluster. It leaves the cluster's own name to policies that users write.
func NetworkPolicyKey(c *api.RaftCluster) client.ObjectKey {
	return client.ObjectKey{Namespace: c.Namespace, Name: c.Name + "-member"}
}

// NetworkPolicy limits the connections to the members; nil if the cluster must not have one.
//
// Policies are additive, and a Pod that one of them selects rejects what none admits. If the spec names no clients, the
// policy must therefore either admit all, which overrides the user's own policies, or cut all off:
//
//	clients need a certificate   another policy selects the members   the client port admits
//	yes                          either                               all
//	no                           yes                                  only Jobs; the other policy decides the rest
//	no                           no                                   all, because there is no policy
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
	if len(spec.Clients) > 0 || authenticated {
		rules = append(rules, networkingv1.NetworkPolicyIngressRule{From: spec.Clients, Ports: tcpPorts(ClientPort)})
	}
	if len(spec.Clients) > 0 || len(spec.Metrics) > 0 || !authenticated { // for backups and helm test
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

// PolicyNeedsIsolation reports whether a cluster has a NetworkPolicy only while Defaults.Isolated is true.
func PolicyNeedsIsolation(c *api.RaftCluster) bool {
	return len(c.Spec.NetworkPolicy.Clients) == 0 && !clientsAuthenticated(c)
}

// clientsAuthenticated reports whether all members require client certificates, and the spec does not ask them to stop.
// New members begin with the mode of the spec. Their policy must not wait for their report, because a default-deny
// policy keeps the operator from asking them.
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
