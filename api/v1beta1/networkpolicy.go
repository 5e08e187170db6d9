package v1beta1

import networkingv1 "k8s.io/api/networking/v1"

// NetworkPolicySpec configures the NetworkPolicy NAME-member. It admits only members to the peer port, and only the
// operator to the admin port. Other NetworkPolicies cannot restrict what it admits.
type NetworkPolicySpec struct {
	// Enabled false removes the NetworkPolicy. Set it if you write your own.
	// +optional
	// +kubebuilder:default=true
	Enabled *bool `json:"enabled,omitempty"`
	// Clients may connect to the client port. Empty means all, as long as clients need a certificate (spec.tls.clients
	// is Require). A cluster that accepts clients without a certificate has a NetworkPolicy only if this list is not
	// empty, or if another NetworkPolicy already restricts the members.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	Clients []networkingv1.NetworkPolicyPeer `json:"clients,omitempty"`
	// Metrics may connect to the metrics port. Empty means all if clients need a certificate, and none otherwise.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	Metrics []networkingv1.NetworkPolicyPeer `json:"metrics,omitempty"`
}
