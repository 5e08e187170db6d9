package admin

// VersionRange is the cluster versions that a member's program supports. A cluster version is the first two numbers of
// a release, such as "0.2". Highest belongs to the program's own release.
type VersionRange struct {
	Lowest  string `json:"lowest"`
	Highest string `json:"highest"`
}

// FinalizeRequest finalizes an upgrade: it raises the cluster version, after which no earlier release can run the
// cluster. Any joined member accepts it. It has no effect if the cluster has at least that version.
//
// It is rejected with ReasonUnsupported unless every member, including learners, is connected and supports the version.
// Nothing was proposed then. After ReasonUnavailable the version may still be raised.
type FinalizeRequest struct {
	ClusterID string `json:"clusterID"`
	Version   string `json:"version"`
}

// The gRPC method on the client port with which root finalizes the upgrade of a cluster that has no operator. It takes
// a google.protobuf.Empty, and returns Finalized as JSON in a google.protobuf.BytesValue.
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
