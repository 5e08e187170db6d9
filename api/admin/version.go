package admin

// VersionRange is the range of cluster versions that a member's binary supports. A cluster version consists of the
// major and minor number of a release, such as "0.2". Highest is the binary's own release.
type VersionRange struct {
	Lowest  string `json:"lowest"`
	Highest string `json:"highest"`
}

// FinalizeRequest finalizes an upgrade by raising the cluster version. After that, no earlier release can run the
// cluster. Any joined member accepts the request. It has no effect if the cluster already has at least that version.
//
// The request is rejected with ReasonUnsupported unless every member, including learners, is connected and supports the
// version. In that case nothing was proposed. After ReasonUnavailable, the version may still be raised.
type FinalizeRequest struct {
	ClusterID string `json:"clusterID"`
	Version   string `json:"version"`
}

// The names of a gRPC method on the client port, with which the root user finalizes the upgrade of a cluster that has
// no operator. The method takes a google.protobuf.Empty, and returns Finalized as JSON in a google.protobuf.BytesValue.
const (
	UpgradeService     = "raftsman.Upgrade"
	FinalizeMethod     = "Finalize"
	FinalizeFullMethod = "/" + UpgradeService + "/" + FinalizeMethod
)

// Finalized holds the cluster versions before and after a finalization. They are equal if there was nothing to do.
type Finalized struct {
	From string `json:"from"`
	To   string `json:"to"`
}
