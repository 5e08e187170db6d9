package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// TLSMode selects whether clients use TLS.
//
// +kubebuilder:validation:Enum=Require;Allow;Disable
type TLSMode string

const (
	// TLSRequire accepts only clients with a certificate, and checks their permissions.
	TLSRequire TLSMode = "Require"
	// TLSAllow accepts clients with and without TLS.
	TLSAllow TLSMode = "Allow"
	// TLSDisable accepts only clients without TLS.
	TLSDisable TLSMode = "Disable"
)

// TLSSpec configures encryption and certificates. Changes take effect without a restart.
type TLSSpec struct {
	// Clients selects what the client port accepts. Require: only TLS with a client certificate. Allow: TLS and plain text;
	// status.tls lists the plain-text clients. Disable: only plain text. With Allow and Disable every client that can connect
	// has full access. Empty means Require, or Allow for a cluster that was created without TLS. Members and the operator always
	// use TLS.
	// +optional
	Clients TLSMode `json:"clients,omitempty"`
	// CertificateLifetime is how long a certificate is valid. It is renewed after two thirds of this time. Empty means 2160h (90
	// days).
	// +optional
	CertificateLifetime *metav1.Duration `json:"certificateLifetime,omitempty"`
	// RootLifetime is how long a root is valid. Its replacement begins after two thirds of this time. Empty means 87600h (ten
	// years).
	// +optional
	RootLifetime *metav1.Duration `json:"rootLifetime,omitempty"`
	// ExtraHosts are further DNS names and IP addresses at which clients reach the cluster, such as that of a load balancer.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=set
	ExtraHosts []string `json:"extraHosts,omitempty"`
}

// TLSStatus is the observed state of encryption and certificates.
type TLSStatus struct {
	// Clients is the mode of the client port that all members use.
	// +optional
	Clients TLSMode `json:"clients,omitempty"`
	// Members is the mode of the peer and admin ports that all members use: Require, or Allow and Prefer while a cluster that was
	// created without TLS moves to it.
	// +optional
	Members string `json:"members,omitempty"`
	// PlainTextClients are the IP addresses of clients that connect without TLS, at most 32.
	// +optional
	// +listType=atomic
	PlainTextClients []string `json:"plainTextClients,omitempty"`
}
