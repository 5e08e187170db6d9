package admin

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"
)

// Archive is the state of the archive of changes, as the leader reports it.
type Archive struct {
	// Branch is the ID of the branch that the leader writes: "CLUSTERID-N", with N from 1.
	Branch string `json:"branch,omitempty"`
	// Revision is the newest archived revision.
	Revision int64 `json:"revision,omitempty"`
	// Until is the time of the newest state that can be restored; zero if there is none. RPOSeconds is its age.
	Until      time.Time `json:"until,omitzero"`
	RPOSeconds float64   `json:"rpoSeconds,omitempty"`
	// RestorableTime is the latest time that a restore can specify; zero if the leader knows of none. It lags behind
	// Until while the cluster is idle. RestorableRevision is the revision at that time, or 0 if that is unknown.
	RestorableTime     time.Time `json:"restorableTime,omitzero"`
	RestorableRevision int64     `json:"restorableRevision,omitempty"`
	// ReplayBytes is the size of the changes that a restore of Revision replays on its backup, without compression; nil
	// if the leader knows of no such backup.
	ReplayBytes *int64 `json:"replayBytes,omitempty"`
	// Schedule is the schedule of the oldest scheduled backup. The leader prunes the archive only if there is none.
	Schedule string `json:"schedule,omitempty"`
	// PruneProblem says why the leader's last attempt to prune has failed. Uploads and restores are not affected.
	PruneProblem string `json:"pruneProblem,omitempty"`
	// RestoreProblem says why a restore with default settings would not return Branch. Uploads are not affected.
	RestoreProblem string `json:"restoreProblem,omitempty"`
	// NeedsBackup says that the leader is taking the backup that the archive needs. If that fails, Problem says why.
	NeedsBackup bool `json:"needsBackup,omitempty"`
	// Problem says why the last upload or backup has failed, or that the uploads are too slow, and what to do.
	Problem string `json:"problem,omitempty"`
	// Notice is one sentence about something that this leader has done and that is not a failure: it began a new
	// branch because the location held another history, or the archive had a gap.
	Notice string `json:"notice,omitempty"`
}

// ArchiveEnd is what a member without a leader has read from the archive's location. It shows whether a recovery from
// that member would discard archived writes.
type ArchiveEnd struct {
	// Revision is the newest archived revision; 0 if the archive is empty or cannot be read.
	Revision int64 `json:"revision,omitempty"`
	// HasLaterAuth says that the archive has changes of users or roles that the member has not applied. Such changes
	// have no revision.
	HasLaterAuth bool `json:"hasLaterAuth,omitempty"`
	// Problem says why the archive cannot be read.
	Problem string `json:"problem,omitempty"`
}

// MigrateRequest makes the unjoined member MemberID copy another cluster, and then become the first member of cluster
// ClusterID. It can be repeated with another CutOver or Source.
type MigrateRequest struct {
	ClusterID string `json:"clusterID"`
	MemberID  string `json:"memberID"`
	// Source is nil to cancel the migration.
	Source *Source `json:"source,omitempty"`
	// CutOver requests that the source be frozen and the migration finished, once the copy is complete.
	CutOver bool `json:"cutOver,omitempty"`
}

// Source is a cluster of etcd or Raftsman, with its credentials. The member keeps them only in memory.
type Source struct {
	Endpoints []string `json:"endpoints"`
	// CA, Cert and Key are PEM.
	CA       []byte `json:"ca,omitempty"`
	Cert     []byte `json:"cert,omitempty"`
	Key      []byte `json:"key,omitempty"`
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
	// AcceptAuthBypass permits etcd before 3.5.36 with authentication, which stops checking permissions once it is
	// frozen.
	AcceptAuthBypass bool `json:"acceptAuthBypass,omitempty"`
}

// Digest identifies a source with its credentials; "" for nil.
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
	// ClusterID, SourceDigest and CutOver come from the newest request.
	ClusterID    string         `json:"clusterID"`
	SourceDigest string         `json:"sourceDigest"`
	CutOver      bool           `json:"cutOver,omitempty"`
	Phase        MigrationPhase `json:"phase"`
	// CopiedBytes of SnapshotBytes are downloaded.
	CopiedBytes   int64 `json:"copiedBytes,omitempty"`
	SnapshotBytes int64 `json:"snapshotBytes,omitempty"`
	ComparedKeys  int64 `json:"comparedKeys,omitempty"`
	// Revision is the revision of the copy, and SourceRevision the last one that the source has reported.
	Revision       int64 `json:"revision,omitempty"`
	SourceRevision int64 `json:"sourceRevision,omitempty"`
	// Findings are results of the pre-flight checks that do not prevent the migration.
	Findings []string `json:"findings,omitempty"`
	// Problem says why the migration does not progress, or why its last attempt has failed.
	Problem string `json:"problem,omitempty"`
}

// Describe returns the state in one line.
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

// StandbyPrefix begins the name of a data directory inside a member's own, to which a restore in place writes.
const StandbyPrefix = "standby-"

// StandbyName returns the name of a standby that the member switches to once the cluster with an ID is abandoned.
func StandbyName(replacedCluster, suffix string) string {
	return StandbyPrefix + replacedCluster + "-" + suffix
}

// JobResult is what a command reports to the operator in the termination message of its Job's container, which has at
// most 4 KiB.
type JobResult struct {
	// Error is set if the command has failed.
	Error string `json:"error,omitempty"`
	// Unreachable says that a restore has failed because it could not list the backups, and has changed nothing.
	Unreachable bool `json:"unreachable,omitempty"`
	// Permanent says that a restore has failed because the backups do not have exactly one such state.
	Permanent bool `json:"permanent,omitempty"`
	// FullVolumeBytes is the size of the member's file system, if a restore has failed because that is too small.
	FullVolumeBytes int64 `json:"fullVolumeBytes,omitempty"`
	// Empty says that a restore has found no backups, and has created an empty cluster as requested.
	Empty bool `json:"empty,omitempty"`
	// Location is the snapshot that was written or restored, and Revision the state's revision.
	Location string `json:"location,omitempty"`
	Revision int64  `json:"revision,omitempty"`
	// Branch is the ID of the branch that was written or restored.
	Branch string `json:"branch,omitempty"`
	// Warnings are at most 3 sentences about things that did not make the command fail.
	Warnings []string `json:"warnings,omitempty"`
	// NewRevision is the first revision of a restored cluster.
	NewRevision int64 `json:"newRevision,omitempty"`
	// Time is the time of the restored state; zero if it is unknown.
	Time time.Time `json:"time,omitzero"`
	// Salvage says that the restored or verified backup was salvaged from a damaged member, and what it lacks.
	Salvage string `json:"salvage,omitempty"`
	// Unused describes newer data at the location that a restore did not use, in at most 5 short sentences.
	Unused []string `json:"unused,omitempty"`
	// SignaturesVerified says that a restore had public keys, and used only objects that they verify.
	SignaturesVerified bool `json:"signaturesVerified,omitempty"`
	// The remaining fields describe a backup. Bytes and SHA256 describe the stored object.
	ClusterID string    `json:"clusterID,omitempty"`
	Bytes     int64     `json:"bytes,omitempty"`
	SHA256    string    `json:"sha256,omitempty"`
	Started   time.Time `json:"started,omitzero"`
	Finished  time.Time `json:"finished,omitzero"`
	Verified  bool      `json:"verified,omitempty"`
	// Pruned are the names of the first deleted backups. Pruning says what was deleted, or why not.
	Pruned  []string `json:"pruned,omitempty"`
	Pruning string   `json:"pruning,omitempty"`
}
