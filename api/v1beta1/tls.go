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
	// Clients is the TLS mode of the client port. Require, the default, accepts only mutual TLS (mTLS). Allow accepts
	// both TLS and plain text, and status.tls lists the plain-text clients. Disable accepts only plain text. In every
	// mode, clients need a certificate or a password unless spec.anonymousAccess is true. Members and the operator
	// always use TLS.
	// +optional
	Clients TLSMode `json:"clients,omitempty"`
	// MinVersion is the minimum TLS version on the client and metrics ports. Defaults to TLS1.3. Changing this field
	// triggers a rolling update.
	// +optional
	// +kubebuilder:validation:Enum=TLS1.2;TLS1.3
	MinVersion string `json:"minVersion,omitempty"`
	// CertificateLifetime is how long a certificate is valid. It is renewed after two thirds of this time. Defaults to
	// 2160h (90 days).
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1m') && duration(self) <= duration('21900h')",message="tls.certificateLifetime must be between 1m and 21900h"
	CertificateLifetime Duration `json:"certificateLifetime,omitempty"`
	// CALifetime is how long a CA is valid. CA rotation starts after two thirds of this time. Defaults to 87600h (ten
	// years). Changing this field rotates the CAs.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('10m') && duration(self) <= duration('876000h')",message="tls.caLifetime must be between 10m and 876000h"
	CALifetime Duration `json:"caLifetime,omitempty"`
	// TrustDelay is how long clients have to load a new ca.crt before the members present a server certificate from the
	// new CA. For the CA in serverSecretName, the default is 2m, or 7m if spec.access lists a ServiceAccount. For the
	// operator's CA, the default is a third of certificateLifetime, but no less than those values.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('21900h')",message="tls.trustDelay must be between 0s and 21900h"
	TrustDelay Duration `json:"trustDelay,omitempty"`
	// ExtraHosts are the additional DNS names and IP addresses at which clients reach the cluster, such as the address
	// of a load balancer.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=253
	// +kubebuilder:validation:items:Pattern=`^((\*\.)?[-a-zA-Z0-9]+(\.[-a-zA-Z0-9]+)*|[0-9a-fA-F]*(:[0-9a-fA-F]*){2,7})$`
	// +listType=set
	ExtraHosts []string `json:"extraHosts,omitempty"`
	// ServerSecretName is the name of your own Secret (tls.crt, tls.key, optionally ca.crt) with the certificate of the
	// client and metrics ports. If this field is unset, or a client requests a host name that the certificate does not
	// cover, the members present a certificate issued by the operator.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$`
	ServerSecretName string `json:"serverSecretName,omitempty"`
	// MemberSecretName is the name of your own Secret (tls.crt, tls.key, ca.crt) with the certificate of the peer and
	// admin ports. The certificate must have the URI SAN spiffe://raftsman.dev/cluster/NAMESPACE.NAME/member. Defaults
	// to a certificate issued by the operator.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$`
	MemberSecretName string `json:"memberSecretName,omitempty"`
	// ClientCASecretName is the name of your own Secret whose ca.crt contains additional client CAs. These CAs can
	// issue a certificate for any user, including root. If a CA belongs to another RaftCluster, the Secret must also
	// contain client-grants.json and client.crl from that cluster's Secret NAME-member, which list its revocations.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$`
	ClientCASecretName string `json:"clientCASecretName,omitempty"`
	// SharedCASecretName is the name of a Secret that the operator writes for a program that issues client certificates
	// itself, such as Kamaji. The first certificate in ca.crt is an additional client CA, ca.key is that CA's private
	// key, and tls.crt and tls.key belong to the root user. Removing the field revokes all certificates issued by that
	// CA.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!self.contains('-client.')",message="names with -client. are reserved for the Secrets for ServiceAccounts: choose another tls.sharedCASecretName"
	SharedCASecretName ObjectName `json:"sharedCASecretName,omitempty"`
	// RevocationListSecretName is the name of your own Secret whose ca.crl lists revoked client certificates, in DER or
	// PEM. The operator reissues revoked certificates in the Secrets that it manages.
	// +optional
	RevocationListSecretName ObjectName `json:"revocationListSecretName,omitempty"`
}

// EmergencyRotationPrefix begins a value of AnnotationRotateCAs that requests an emergency rotation. Such a rotation
// locks out the previous certificates within minutes, and closes their connections.
const EmergencyRotationPrefix = "emergency"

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
	// AnonymousMetrics is true if clients without a certificate may read the members' metrics and status.
	// +optional
	AnonymousMetrics bool `json:"anonymousMetrics,omitempty"`
	// CertificateExpirationTime is the earliest expiration time of any certificate that is in the cluster's Secrets or
	// in use by a member.
	// +optional
	CertificateExpirationTime *metav1.Time `json:"certificateExpirationTime,omitempty"`
	// CAExpirationTime is the earliest expiration time of the operator's two signing CAs.
	// +optional
	CAExpirationTime *metav1.Time `json:"caExpirationTime,omitempty"`
	// Rotation is the current step of a CA rotation: Trusting, Issuing or Retiring.
	// +optional
	Rotation RotationStep `json:"rotation,omitempty"`
	// Message describes what the rotation is waiting for.
	// +optional
	Message string `json:"message,omitempty"`
	// RotationRequest is the last value of the annotation raftsman.dev/rotate-cas on which the operator has acted.
	// +optional
	RotationRequest string `json:"rotationRequest,omitempty"`
	// Problem reports Secrets that cannot be used or written, and certificates whose renewal is overdue.
	// +optional
	Problem string `json:"problem,omitempty"`
}
