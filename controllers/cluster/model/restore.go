package model

import (
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Restore describes the backup to restore (see api.RaftCluster.InitialRestore).
type Restore struct {
	// Spec always includes the backup location, even if the RaftCluster refers only to a RaftBackup. If the restore
	// cannot be resolved, Problem explains why.
	Spec    api.RestoreSpec
	Problem string
	// Digest is a hash of all RaftCluster fields whose change could make a failed restore succeed. A new digest leads
	// to a new Job.
	Digest string
}

// RestoreInPlace is spec.restoreInPlace, together with the backup that it resolves to.
type RestoreInPlace struct {
	Request api.RestoreInPlaceSpec
	// Restore is the backup state that the request selects. While a restore is in progress, it is the state recorded in
	// the status.
	Restore Restore
}

// Job is the observed state of the Kubernetes Job for a restore, a recovery or a backup.
type Job struct {
	Name, UID string
	// Key is the RunJob.Key with which the Job was created.
	Key string
	// PublicKey verifies the signatures that a backup Job creates.
	PublicKey api.PublicKey
	// Foreign is true if the Job has another owner. Terminating is true while the Job and its Pods are being deleted.
	Foreign, Terminating bool
	// Suspended is true if Kubernetes starts no Pod for the Job.
	Suspended bool
	// Failed is true once Kubernetes has given up, or the last attempt has reported that a retry would fail too.
	Succeeded, Failed bool
	// Running is true while the container of an attempt is running.
	Running bool
	// Pod is the name of the last attempt's Pod. Progress is its latest progress message, if it is running and has one.
	Pod, Progress string
	// Problem is the error of the last attempt. For a Foreign Job, it explains the conflict instead.
	Problem string
	// Unreachable is true if the last attempt could not list the backups.
	Unreachable bool
	// InUse is true if the last attempt found that the backup location belongs to another cluster.
	InUse bool
	// NoSuchState is true if the backups do not contain exactly one state that matches the request, or if a cluster
	// has no state to record because it does not own the location.
	NoSuchState bool
	// FullVolumeBytes is the size of the file system if it was too small for the last attempt, and 0 otherwise.
	FullVolumeBytes int64
	// Blocked explains why Kubernetes runs no Pod for the unfinished Job. It is empty if a Pod is running or about to
	// run.
	Blocked string
	Result  admin.JobResult
}

// NodeProblem is the reason why a node cannot run new Pods, according to its Node object. A higher value is harder to
// fix.
type NodeProblem int

// These are the possible node problems.
const (
	NodeUsable NodeProblem = iota
	NodeCordoned
	NodeNotReady
	// NodeOutOfService means that the node is not ready, and that an administrator has declared it powered off with the
	// taint node.kubernetes.io/out-of-service.
	NodeOutOfService
	// NodeMissing means that no node matches the volume's node affinity.
	NodeMissing
)

// UnusableNode is a node that accepts no new Pods.
type UnusableNode struct {
	Problem NodeProblem
	// Name is empty for NodeMissing.
	Name string
}

// VolumeNodes is the state of the nodes that can reach the members' volumes. It is observed only if NeedsVolumeNodes is
// true and the operator has permission to read nodes. The zero value means that no obstacle is known.
type VolumeNodes struct {
	// Stranded lists the members whose volume no usable node can reach, each with the node that is easiest to fix.
	Stranded map[string]UnusableNode
	// BackupsElsewhere is true if no usable node can reach both the backup volume and the first member's volume.
	BackupsElsewhere bool
	// Problem is the error if the nodes or volumes could not be read.
	Problem string
}

// NeedsVolumeNodes reports whether the planner needs Observation.VolumeNodes.
func (o Observation) NeedsVolumeNodes(want Spec) bool {
	jobIsBlocked := o.Persisted.InPlace.InProgress() && o.Job != nil && o.Job.Blocked != ""
	hasRequest := o.hasRestoreRequest(want) || RequestsRecovery(want, o)
	return o.StatefulSet != nil && (hasRequest || jobIsBlocked || o.IsBlockedAfterRecovery(want))
}

// hasRestoreRequest reports whether the spec requests an in-place restore of this cluster that has not started yet.
func (o Observation) hasRestoreRequest(want Spec) bool {
	named := string(want.InPlace.Request.ClusterID)
	return named != "" && named == o.Persisted.ClusterID && !o.Persisted.InPlace.InProgress()
}

// RestoreRecreation returns the Pod creation that must be tried with a dry run if an in-place restore is requested.
// Other dry runs happen just before their step. This one must happen earlier, because the request is accepted or
// rejected before the user confirms it.
func (o Observation) RestoreRecreation(want Spec) (_ Recreation, needed bool) {
	return NewPod(want.Pod(0)), o.StatefulSet != nil && o.hasRestoreRequest(want)
}

// RequestsRecovery reports whether the spec requests a recovery of the current cluster.
func RequestsRecovery(want Spec, seen Observation) bool {
	if want.Recovery == nil || !seen.Persisted.Initialized {
		return false
	}
	return !slices.Contains(seen.Persisted.AbandonedClusters, string(want.Recovery.ClusterID))
}

// IsRecovered reports whether the current cluster was created by a recovery.
func (o Observation) IsRecovered() bool {
	return o.Persisted.Recovery != nil && o.Persisted.Recovery.NewClusterID == o.Persisted.ClusterID
}

// IsBlockedAfterRecovery reports whether a recovered cluster still lacks voters and has a Pod that Kubernetes cannot
// run.
func (o Observation) IsBlockedAfterRecovery(want Spec) bool {
	leader, ok := o.Leader()
	return ok && o.IsRecovered() && len(o.Blocked) > 0 && len(leader.Membership().Voters()) < int(want.Replicas)
}
