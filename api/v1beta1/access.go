package v1beta1

import (
	"cmp"
	"slices"
)

const (
	// SignerName is the signer that a Pod names in a projected podCertificate to get a client certificate.
	SignerName = "raftsman.dev/client"
	// TrustBundlePrefix, followed by NAMESPACE.NAME, is the name of the ClusterTrustBundle of a RaftCluster.
	TrustBundlePrefix = "raftsman.dev:client:"
	// AnnotationCluster in the userAnnotations of a podCertificate names its RaftCluster: NAMESPACE/NAME, or NAME in
	// the Pod's namespace. Without it, the RaftCluster is that of the trust bundle in the same volume.
	AnnotationCluster = "raftsman.dev/cluster"
)

// Permission is what a client may do with keys.
//
// +kubebuilder:validation:Enum=Read;Write;ReadWrite
type Permission string

const (
	PermissionRead      Permission = "Read"
	PermissionWrite     Permission = "Write"
	PermissionReadWrite Permission = "ReadWrite"
)

// The bounds below and that of spec.access keep all entries within the 1 MiB of one request to a member, even if JSON
// needs six bytes for every character. The name of the ServiceAccount must fit into that of a Secret, after cluster and
// namespace.

// AccessEntry grants the Pods of a ServiceAccount access to keys. Several entries for one ServiceAccount add up.
type AccessEntry struct {
	// ServiceAccount is the name of the ServiceAccount.
	// +kubebuilder:validation:MaxLength=128
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",message="serviceAccount must be the name of one ServiceAccount, such as shop; set its namespace in the field namespace"
	ServiceAccount string `json:"serviceAccount"`
	// Namespace of the ServiceAccount. Empty means the namespace of the RaftCluster.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')",message="namespace must be the name of one namespace; omit it for that of the RaftCluster"
	Namespace string `json:"namespace,omitempty"`
	// Prefixes are the beginnings of the keys. The empty prefix stands for all keys.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=128
	// +listType=set
	Prefixes []string `json:"prefixes"`
	// Permission is Read, Write or ReadWrite.
	// +optional
	// +kubebuilder:default=ReadWrite
	Permission Permission `json:"permission,omitempty"`
}

// AccessEntries returns spec.access with a namespace in every entry.
func (c *RaftCluster) AccessEntries() []AccessEntry {
	all := slices.Clone(c.Spec.Access)
	for i := range all {
		all[i].Namespace = cmp.Or(all[i].Namespace, c.Namespace)
	}
	return all
}
