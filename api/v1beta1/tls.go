package v1beta1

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

// TLSSpec configures encryption and certificates. Changes take effect without a restart, except the changes of
// minVersion.
//
// +kubebuilder:validation:XValidation:rule="!has(self.caLifetime) || duration(self.caLifetime).getSeconds() >= 4 * (has(self.certificateLifetime) ? duration(self.certificateLifetime) : duration('2160h')).getSeconds()",message="tls.caLifetime must be at least 4 times tls.certificateLifetime (default 2160h), so that a CA can be replaced in time; raise caLifetime or lower certificateLifetime"
// +kubebuilder:validation:XValidation:rule="!has(self.caLifetime) || !has(self.trustDelay) || duration(self.caLifetime).getSeconds() >= 4 * duration(self.trustDelay).getSeconds()",message="tls.caLifetime must be at least 4 times tls.trustDelay, or a CA expires while its successor waits; raise caLifetime or lower trustDelay"
type TLSSpec struct {
	// Clients selects what the client port accepts. Require: only TLS with a client certificate. Allow: TLS and plain
	// text; status.tls lists the plain-text clients. Disable: only plain text. With Allow and Disable every client that
	// can connect has full access, unless an entry of spec.access has a password. Empty means Require. Members and the
	// operator always use TLS.
	// +optional
	Clients TLSMode `json:"clients,omitempty"`
	// MinVersion is the lowest version of TLS on the client and metrics ports. Empty means TLS1.3. A change replaces
	// the Pods one by one.
	// +optional
	// +kubebuilder:validation:Enum=TLS1.2;TLS1.3
	MinVersion string `json:"minVersion,omitempty"`
	// CertificateLifetime is how long a certificate is valid. It is renewed after two thirds of this time. Empty means
	// 2160h (90 days).
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1m') && duration(self) <= duration('21900h')",message="tls.certificateLifetime must be between 1m and 21900h"
	CertificateLifetime Duration `json:"certificateLifetime,omitempty"`
	// CALifetime is how long a CA is valid. Its replacement begins after two thirds of this time. Empty means
	// 87600h (ten years). A change replaces the CAs.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('10m') && duration(self) <= duration('876000h')",message="tls.caLifetime must be between 10m and 876000h"
	CALifetime Duration `json:"caLifetime,omitempty"`
	// TrustDelay is how long clients have to load a new ca.crt before the server certificate comes from the new CA.
	// For the CA of serverSecretName, empty means 2m, or 7m if spec.access names a ServiceAccount. For the operator's
	// CA it means a third of certificateLifetime, but at least as much.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('21900h')",message="tls.trustDelay must be between 0s and 21900h"
	TrustDelay Duration `json:"trustDelay,omitempty"`
	// ExtraHosts are further DNS names and IP addresses at which clients reach the cluster, such as the address of a
	// load balancer.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=253
	// +kubebuilder:validation:items:Pattern=`^((\*\.)?[-a-zA-Z0-9]+(\.[-a-zA-Z0-9]+)*|[0-9a-fA-F]*(:[0-9a-fA-F]*){2,7})$`
	// +listType=set
	ExtraHosts []string `json:"extraHosts,omitempty"`
	// ServerSecretName names your own Secret (tls.crt, tls.key, optionally ca.crt) with the certificate of the client
	// and metrics ports. For names that it lacks, and if this field is empty, the members present one from the
	// operator.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$`
	ServerSecretName string `json:"serverSecretName,omitempty"`
	// MemberSecretName names your own Secret (tls.crt, tls.key, ca.crt) with the certificate of the peer and admin
	// ports. It needs the URI spiffe://raftsman.dev/cluster/NAMESPACE.NAME/member. Empty means a certificate from the
	// operator.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$`
	MemberSecretName string `json:"memberSecretName,omitempty"`
	// ClientCASecretName names your own Secret whose ca.crt holds further CAs of client certificates. They can sign a
	// certificate for any user, including root.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$`
	ClientCASecretName string `json:"clientCASecretName,omitempty"`
	// SharedCASecretName names a Secret that the operator writes for a program that issues client certificates
	// itself, such as Kamaji. ca.crt begins with a further CA of clients, ca.key is its key, and tls.crt and tls.key
	// belong to the user root. Removing the field revokes all certificates of that CA.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!self.contains('-client.')",message="names with -client. are reserved for the Secrets for ServiceAccounts: choose another tls.sharedCASecretName"
	SharedCASecretName ObjectName `json:"sharedCASecretName,omitempty"`
	// RevocationListSecretName names your own Secret whose ca.crl lists revoked client certificates, in DER or PEM.
	// The operator replaces those that it has issued into Secrets.
	// +optional
	RevocationListSecretName ObjectName `json:"revocationListSecretName,omitempty"`
}

// RotationStep is a step in the replacement of a CA.
type RotationStep string

const (
	// RotationTrusting distributes the new CA to members and clients.
	RotationTrusting RotationStep = "Trusting"
	// RotationIssuing replaces the certificates of the previous CA.
	RotationIssuing RotationStep = "Issuing"
	// RotationRetiring waits until the client certificates of the previous CA have expired, and removes it.
	RotationRetiring RotationStep = "Retiring"
)

// TLSStatus is the observed state of encryption and certificates.
type TLSStatus struct {
	// Clients is the mode of the client port that all members use.
	// +optional
	Clients TLSMode `json:"clients,omitempty"`
	// PlainTextClients are the IP addresses of clients that connect without TLS, at most 32.
	// +optional
	// +listType=atomic
	PlainTextClients []string `json:"plainTextClients,omitempty"`
	// CertificateExpirationTime is when the first certificate in the cluster's Secrets, or in use by a member, expires.
	// +optional
	CertificateExpirationTime *metav1.Time `json:"certificateExpirationTime,omitempty"`
	// CAExpirationTime is when the first of the two CAs with which the operator signs expires.
	// +optional
	CAExpirationTime *metav1.Time `json:"caExpirationTime,omitempty"`
	// Rotation is the current step while CAs change: Trusting, Issuing or Retiring.
	// +optional
	Rotation RotationStep `json:"rotation,omitempty"`
	// Message says what the rotation waits for.
	// +optional
	Message string `json:"message,omitempty"`
	// RotationRequest is the last value of the annotation raftsman.dev/rotate-cas on which the operator has acted.
	// +optional
	RotationRequest string `json:"rotationRequest,omitempty"`
	// Problem names Secrets that cannot be used or written, and certificates whose renewal is overdue.
	// +optional
	Problem string `json:"problem,omitempty"`
}
