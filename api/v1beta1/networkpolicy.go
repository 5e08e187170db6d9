package v1beta1

import networkingv1 "k8s.io/api/networking/v1"

// NetworkPolicySpec configures the NetworkPolicy NAME-member. It admits only members to the peer port, and only the
// operator to the admin port. Other NetworkPolicies cannot restrict what it admits.
type NetworkPolicySpec struct {
	// Enabled controls whether the operator manages a NetworkPolicy. Set it to false to remove the policy, for example
	// if you provide your own.
	// +optional
	// +kubebuilder:default=true
	Enabled *bool `json:"enabled,omitempty"`
	// Clients are the sources that may connect to the client port. If the list is empty and client certificates are
	// required (spec.tls.clients is Require), all sources may connect. A cluster that accepts clients without a
	// certificate gets a NetworkPolicy only if this list is not empty, or if another NetworkPolicy already restricts
	// the members.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	Clients []networkingv1.NetworkPolicyPeer `json:"clients,omitempty"`
	// Metrics are the sources that may connect to the metrics port. An empty list allows all sources if client
	// certificates are required, and no sources otherwise.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	Metrics []networkingv1.NetworkPolicyPeer `json:"metrics,omitempty"`
}
