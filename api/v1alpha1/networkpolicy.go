package v1alpha1

import networkingv1 "k8s.io/api/networking/v1"

// NetworkPolicySpec configures the NetworkPolicy of the members. It admits only members to the peer port, and only the operator
// to the admin port.
type NetworkPolicySpec struct {
	// Disabled removes the NetworkPolicy.
	// +optional
	Disabled bool `json:"disabled,omitempty"`
	// Clients may connect to the client port. Empty means all.
	// +optional
	// +listType=atomic
	Clients []networkingv1.NetworkPolicyPeer `json:"clients,omitempty"`
	// Metrics may connect to the metrics port. Empty means all.
	// +optional
	// +listType=atomic
	Metrics []networkingv1.NetworkPolicyPeer `json:"metrics,omitempty"`
}
