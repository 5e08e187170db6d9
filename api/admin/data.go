package admin

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"
)

// Archive is the leader's report on continuous archiving, which uploads all changes to the backup location for
// point-in-time recovery.
type Archive struct {
	// Branch identifies the history of the cluster in the backup location that the leader is writing to. It has the
	// form "CLUSTERID-N", with N starting at 1.
	Branch string `json:"branch,omitempty"`
	// Revision is the newest archived revision.
	Revision int64 `json:"revision,omitempty"`
	// Until is the time of the newest restorable state, or zero if there is none. RPOSeconds is the age of that state.
	Until      time.Time `json:"until,omitzero"`
	RPOSeconds float64   `json:"rpoSeconds,omitempty"`
	// RestorableTime is the latest time that a restore can specify, or zero if the leader knows of none. It lags behind
	// Until while the cluster is idle. RestorableRevision is the revision at that time, or 0 if it is unknown.
	RestorableTime     time.Time `json:"restorableTime,omitzero"`
	RestorableRevision int64     `json:"restorableRevision,omitempty"`
	// EarliestTime is the earliest time of Branch that a restore can specify, or zero if the leader knows of none.
	EarliestTime time.Time `json:"earliestTime,omitzero"`
	// Proof reports which period the verified backups have proven restorable. The other times are unchecked.
	Proof ArchiveProof `json:"proof,omitzero"`
	// ReplayBytes is the uncompressed size of the changes that a restore of Revision would replay on top of its base
	// backup. It is nil if the leader knows of no such backup.
	ReplayBytes *int64 `json:"replayBytes,omitempty"`
	// Ownership reports who owns the location. It is zero until the leader has read that, and in release 0.3.0.
	Ownership Ownership `json:"ownership,omitzero"`
	// Schedule is the schedule that created the oldest scheduled backup.
	Schedule string `json:"schedule,omitempty"`
	// SchedulesHaveLimits is set if the newest backup of every schedule records a retention limit. The archive is then
	// bounded even if a schedule stops.
	SchedulesHaveLimits bool `json:"schedulesHaveLimits,omitempty"`
	// PruneProblem explains why the leader's last attempt to prune the archive failed. Uploads and restores are not
	// affected.
	PruneProblem string `json:"pruneProblem,omitempty"`
	// RestoreProblem explains why a restore with default settings would not choose Branch. Uploads are not affected.
	RestoreProblem string `json:"restoreProblem,omitempty"`
	// NeedsBackup is set while the leader is taking the base backup that the archive needs. If the backup fails,
	// Problem explains why.
	NeedsBackup bool `json:"needsBackup,omitempty"`
	// Problem explains why the last upload or backup failed, or that uploads are too slow, and what to do about it.
	Problem string `json:"problem,omitempty"`
	// Notice describes, in one sentence, a notable event that is not a failure: the leader started a new branch because
	// the location held a different history, or the archive had a gap.
	Notice string `json:"notice,omitempty"`
}

// Ownership describes the recorded owner of a backup location, which alone prunes it.
type Ownership struct {
	// Owner is the ID of the cluster that owns the location, or "" if none is recorded.
	Owner string `json:"owner,omitempty"`
	// Problem is set if the reporting cluster is not the owner, and explains what to do. Uploads are not affected.
	Problem string `json:"problem,omitempty"`
	// Caveat explains what the record cannot guarantee.
	Caveat string `json:"caveat,omitempty"`
}

// ArchiveEnd describes the newest data in the archive, as read by a member that has no leader. It shows whether
// recovering the cluster from that member would discard archived writes.
type ArchiveEnd struct {
	// Revision is the newest archived revision, or 0 if the archive is empty or unreadable.
	Revision int64 `json:"revision,omitempty"`
	// HasLaterAuth is set if the archive contains changes to users or roles that the member has not applied. Such
	// changes do not increase the revision.
	HasLaterAuth bool `json:"hasLaterAuth,omitempty"`
	// Problem explains why the archive cannot be read.
	Problem string `json:"problem,omitempty"`
}

// MigrateRequest gives one member of a cluster that was opened for a migration the cluster to copy. Each member needs
// it, because any of them may become the leader. A RoleRequest for a promotion asks for the cut-over.
type MigrateRequest struct {
	ClusterID string `json:"clusterID"`
	// Source is the cluster to copy. nil stops the member from copying.
	Source *Source `json:"source,omitempty"`
}

// Source is the etcd or Raftsman cluster to migrate from, with its credentials. The member keeps the credentials only
// in memory.
type Source struct {
	Endpoints []string `json:"endpoints"`
	// CA, Cert and Key are PEM-encoded.
	CA       []byte `json:"ca,omitempty"`
	Cert     []byte `json:"cert,omitempty"`
	Key      []byte `json:"key,omitempty"`
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
	// AcceptAuthBypass allows a source that runs etcd before 3.5.36 with authentication enabled. Those versions stop
	// checking permissions once they are frozen.
	AcceptAuthBypass bool `json:"acceptAuthBypass,omitempty"`
}

// Digest returns a short hash of the source and its credentials, or "" if s is nil.
func (s *Source) Digest() string {
	if s == nil {
		return ""
	}
	text, _ := json.Marshal(s) // cannot fail for strings and bytes
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:4])
}

// MigrationPhase is a step of a migration.
type MigrationPhase string

const (
	MigrationChecking    MigrationPhase = "Checking"    // pre-flight checks of the source
	MigrationCopying     MigrationPhase = "Copying"     // the snapshot is downloaded and loaded
	MigrationComparing   MigrationPhase = "Comparing"   // the copy follows the source, and all keys are compared
	MigrationFollowing   MigrationPhase = "Following"   // the copy follows the source, and is ready for the cut-over
	MigrationCuttingOver MigrationPhase = "CuttingOver" // the source is about to be frozen, or is frozen
)

// Migration is the state of a migration in progress.
type Migration struct {
	// ClusterID, SourceDigest and CutOver come from the newest requests. Only the leader sets the other fields.
	ClusterID    string         `json:"clusterID"`
	SourceDigest string         `json:"sourceDigest"`
	CutOver      bool           `json:"cutOver,omitempty"`
	Phase        MigrationPhase `json:"phase"`
	// CopiedBytes is the downloaded part of the snapshot, whose total size is SnapshotBytes.
	CopiedBytes   int64 `json:"copiedBytes,omitempty"`
	SnapshotBytes int64 `json:"snapshotBytes,omitempty"`
	ComparedKeys  int64 `json:"comparedKeys,omitempty"`
	// Revision is the revision of the copy, and SourceRevision is the latest revision that the source has reported.
	Revision       int64 `json:"revision,omitempty"`
	SourceRevision int64 `json:"sourceRevision,omitempty"`
	// Findings are warnings that do not prevent the migration. Those about the source's clients come first, and
	// disappear once their cause is fixed. The read-only status omits all findings.
	Findings []string `json:"findings,omitempty"`
	// Problem explains why the migration is not progressing, or why the last attempt failed.
	Problem string `json:"problem,omitempty"`
}

// Describe returns a one-line summary of the migration.
func (m Migration) Describe() string {
	var text string
	switch m.Phase {
	case MigrationChecking:
		text = "checking the source"
	case MigrationCopying:
		text = fmt.Sprintf("copying a snapshot of the source: %d of %d MiB are downloaded",
			m.CopiedBytes>>20, m.SnapshotBytes>>20)
	case MigrationComparing:
		text = fmt.Sprintf("comparing the copy with the source: %d keys are equal so far", m.ComparedKeys)
	case MigrationFollowing:
		text = fmt.Sprintf("ready for the cut-over: all keys are equal, and the copy is at revision %d of %d",
			m.Revision, m.SourceRevision)
	case MigrationCuttingOver:
		text = "cutting over"
	}

	if m.Problem != "" {
		text += "; " + m.Problem
	}
	return text
}

// StandbyPrefix is the name prefix of a standby directory. An in-place restore writes the restored data to such a
// directory, inside the member's own data directory.
const StandbyPrefix = "standby-"

// StandbyName returns the name of a standby directory. The member switches to it once the cluster with the ID
// replacedCluster has been abandoned.
func StandbyName(replacedCluster, suffix string) string {
	return StandbyPrefix + replacedCluster + "-" + suffix
}

// JobResult is the result of a backup or restore command that runs in a Job. The command passes it to the operator in
// its container's termination message, which is limited to 4 KiB.
type JobResult struct {
	// Error is set if the command has failed.
	Error string `json:"error,omitempty"`
	// Unreachable is set if a restore failed because it could not list the backups. The restore has changed nothing.
	Unreachable bool `json:"unreachable,omitempty"`
	// InUse is set if a restore failed because the location belongs to another cluster (see QuietPeriodVariable).
	InUse bool `json:"inUse,omitempty"`
	// Permanent is set if a restore failed because the request matches no state in the backups, or more than one.
	// It is also set if a cluster cannot record its state, because it does not own the location.
	Permanent bool `json:"permanent,omitempty"`
	// FullVolumeBytes is the size of the member's file system, if a restore failed because the file system is too
	// small.
	FullVolumeBytes int64 `json:"fullVolumeBytes,omitempty"`
	// Empty is set if a restore found no backups and, as requested, created an empty cluster.
	Empty bool `json:"empty,omitempty"`
	// Location is the snapshot that was written or restored, and Revision is the revision of its state.
	Location string `json:"location,omitempty"`
	Revision int64  `json:"revision,omitempty"`
	// Branch identifies the cluster history in the backup location that was written or restored.
	Branch string `json:"branch,omitempty"`
	// Warnings holds at most 3 sentences about problems that did not make the command fail.
	Warnings []string `json:"warnings,omitempty"`
	// NewRevision is the first revision of a restored cluster.
	NewRevision int64 `json:"newRevision,omitempty"`
	// Time is the time of the restored state, or zero if it is unknown.
	Time time.Time `json:"time,omitzero"`
	// Salvage is set if the restored or verified backup was salvaged from a damaged member, and describes what is
	// missing from it.
	Salvage string `json:"salvage,omitempty"`
	// Unused describes newer data at the location that a restore did not use, in at most 5 short sentences.
	Unused []string `json:"unused,omitempty"`
	// SignaturesVerified is set if a restore was given public keys, and used only objects with a valid signature.
	SignaturesVerified bool `json:"signaturesVerified,omitempty"`
	// The remaining fields describe a backup. Bytes and SHA256 describe the stored object.
	ClusterID string    `json:"clusterID,omitempty"`
	Bytes     int64     `json:"bytes,omitempty"`
	SHA256    string    `json:"sha256,omitempty"`
	Started   time.Time `json:"started,omitzero"`
	Finished  time.Time `json:"finished,omitzero"`
	Verified  bool      `json:"verified,omitempty"`
	// ArchiveProof describes the period of the archive that is proven, or is Unchecked. ArchiveProblem is set if the
	// backup is complete, but the archive before it is damaged or could not be tested. The exit code is then 2.
	ArchiveProof   string `json:"archiveProof,omitempty"`
	ArchiveProblem string `json:"archiveProblem,omitempty"`
	// Pruned lists the names of the first few deleted backups. Pruning summarizes what was deleted, or why nothing was.
	Pruned  []string `json:"pruned,omitempty"`
	Pruning string   `json:"pruning,omitempty"`
	// PruningFailed is set if the backup is complete, but Pruning describes a problem. The exit code is then 2.
	PruningFailed bool `json:"pruningFailed,omitempty"`
}
