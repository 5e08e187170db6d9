package v1alpha1

// Permission is what a client may do with keys.
//
// +kubebuilder:validation:Enum=Read;Write;ReadWrite
type Permission string

const (
	PermissionRead      Permission = "Read"
	PermissionWrite     Permission = "Write"
	PermissionReadWrite Permission = "ReadWrite"
)

// AccessEntry grants the Pods of a ServiceAccount access to keys. Several entries for one ServiceAccount add up.
type AccessEntry struct {
	// ServiceAccount is the name of the ServiceAccount.
	ServiceAccount string `json:"serviceAccount"`
	// Namespace of the ServiceAccount. Empty means the namespace of the RaftCluster.
	// +optional
	Namespace string `json:"namespace,omitempty"`
	// Prefixes are the beginnings of the keys. The empty prefix stands for all keys.
	// +kubebuilder:validation:MinItems=1
	// +listType=set
	Prefixes []string `json:"prefixes"`
	// Permission is Read, Write or ReadWrite.
	// +optional
	// +kubebuilder:default=ReadWrite
	Permission Permission `json:"permission,omitempty"`
}
