package plan

import (
	"cmp"
	"slices"
	"time"

	api "raftsman.dev/api/v1beta1"
)

// Once an upgrade is finalized, the only way back is a backup that has the previous cluster version. If the cluster has
// a backup target, the operator therefore creates an ordinary RaftBackup before it replaces the first Pod:
//
//	the backup    all members are healthy    otherwise            automatic finalization
//	runs          the rollout waits          the rollout goes on  waits
//	is complete   the rollout goes on        the rollout goes on  is allowed
//	has failed    the rollout goes on        the rollout goes on  never happens
//
// An unhealthy cluster does not wait, because the new release may be the repair. A rollback and a change of the patch
// version need no backup.
//
// Some upgrades are recognized only when the members run the new release, for example if the image has no tag or if the
// cluster was hibernated. Their backup is taken before the finalization. It still has the previous cluster version.
//
// No retention policy deletes these backups, so there must be few. A failed backup is repeated only if the user deletes
// its RaftBackup, and an upgrade that is tried again gets a new backup at most once an hour (see isSuperseded).

// UpgradeBackup is the newest RaftBackup that the operator has created for the current cluster ID and cluster version.
type UpgradeBackup struct {
	// Name is empty if the RaftBackup is only assumed to exist (see AssumeDone).
	Name string
	// Generation is the StatefulSet's generation at the time of the RaftBackup's creation.
	Generation int64
	// At most one of Complete and Failed is true. EndedFor is how long that has been the case.
	Complete, Failed bool
	EndedFor         time.Duration
	// Message describes the backup's progress or outcome.
	Message string
}

// CreateUpgradeBackup creates a RaftBackup that fails after Timeout. Supersedes is the name of the observed
// UpgradeBackup, if there is one. Generation is the StatefulSet's generation.
type CreateUpgradeBackup struct {
	Supersedes string
	Generation int64
	Timeout    time.Duration
}

const (
	// upgradeBackupTimeout limits how long a backup that can neither run nor fail delays an upgrade. It is enough for
	// 100 GB at 30 MB/s. A longer spec.progressDeadline raises it.
	upgradeBackupTimeout = time.Hour
	// upgradeBackupReuse is how long a backup also serves for further attempts at the same upgrade. It keeps a spec
	// that changes back and forth from filling the bucket.
	upgradeBackupReuse = time.Hour
)

// backUpBeforeUpgrade is the rule that creates the backup, and holds back the rolling update until the backup has
// ended. Its steps belong to no operation, so the progress deadline begins only with the first Pod.
func backUpBeforeUpgrade(want Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	if !want.HasBackupTarget || !seen.isAboutToUpgrade() {
		return Step{}, false
	}

	s := Step{Reason: api.ReasonRollingUpdate}
	b := seen.UpgradeBackup
	switch {
	case b == nil || b.isSuperseded(seen.StatefulSet):
		s.Action = createUpgradeBackup(want, seen)
		s.Message = "taking a backup before the upgrade to " + seen.StatefulSet.Version
		return s, true
	case b.Complete || b.Failed || !seen.allMembersHealthy():
		return Step{}, false
	}
	return s.wait("the upgrade to %s waits for %s%s", seen.StatefulSet.Version, b, withReason(b.Message))
}

// backUpBeforeFinalization returns the step that creates the backup of an upgrade that has none yet. All Pods must have
// been updated.
func backUpBeforeFinalization(want Spec, seen Observation, target string) (Step, bool) {
	return Step{
		Action:  createUpgradeBackup(want, seen),
		Reason:  api.ReasonFinalizingUpgrade,
		Message: "taking a backup before the upgrade to " + target + " is finalized",
	}, want.HasBackupTarget && seen.UpgradeBackup == nil
}

func createUpgradeBackup(want Spec, seen Observation) CreateUpgradeBackup {
	a := CreateUpgradeBackup{
		Generation: seen.StatefulSet.Generation,
		Timeout:    max(upgradeBackupTimeout, want.ProgressDeadline),
	}
	if b := seen.UpgradeBackup; b != nil {
		a.Supersedes = b.Name
	}
	return a
}

// isAboutToUpgrade reports whether the StatefulSet's template has a later minor version than any member runs, and no
// Pod has that template yet.
func (o Observation) isAboutToUpgrade() bool {
	set := o.StatefulSet
	if set.Image == o.Persisted.Image || set.Revision == "" || o.updatedPods() > 0 {
		return false
	}

	to := minorOf(set.Version)
	if to == nil || o.hasCustomTags() {
		return false
	}
	return isLater(to.String(), o.clusterVersion()) && !slices.ContainsFunc(o.runningVersions(), to.EqualTo)
}

// isSuperseded reports whether b belongs to an earlier attempt at the upgrade, which was rolled back, and is too old
// for this attempt. Age alone is not enough, because a rollout that cannot begin would then take a backup every hour.
func (b *UpgradeBackup) isSuperseded(set *StatefulSet) bool {
	return b.Generation != set.Generation && b.EndedFor > upgradeBackupReuse
}

// String names the backup in a message.
func (b *UpgradeBackup) String() string {
	if b.Name == "" {
		return "its RaftBackup"
	}
	return "RaftBackup " + b.Name
}

// missingUpgradeBackup explains why the lack of a backup prevents an automatic finalization, or returns "".
func missingUpgradeBackup(want Spec, seen Observation) string {
	b := cmp.Or(seen.UpgradeBackup, &UpgradeBackup{})
	switch {
	case !want.HasBackupTarget || b.Complete:
		return ""
	case b.Failed && b.Name == "":
		return "its RaftBackup cannot be created" + withReason(b.Message)
	case b.Failed:
		return b.String() + " has failed: correct the cause, and delete that RaftBackup to take another"
	}
	return b.String() + " is not complete yet"
}
