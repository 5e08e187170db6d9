package plan

import (
	"slices"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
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
	if !want.HasBackupTarget || !isAboutToUpgrade(seen) {
		return Step{}, false
	}

	s := Step{Reason: api.ReasonRollingUpdate}
	b := seen.UpgradeBackup
	switch {
	case b == nil || isSuperseded(b, seen.StatefulSet):
		s.Action = createUpgradeBackup(want, seen)
		s.Message = "taking a backup before the upgrade to " + seen.StatefulSet.Version
		return s, true
	case b.Complete || b.Failed || !seen.AllMembersHealthy():
		return Step{}, false
	}
	return s.Wait("the upgrade to %s waits for %s%s", seen.StatefulSet.Version, b, model.WithReason(b.Message))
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

func createUpgradeBackup(want Spec, seen Observation) model.CreateUpgradeBackup {
	a := model.CreateUpgradeBackup{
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
func isAboutToUpgrade(seen Observation) bool {
	set := seen.StatefulSet
	if set.Image == seen.Persisted.Image || set.Revision == "" || seen.UpdatedPods() > 0 {
		return false
	}

	to := model.MinorOf(set.Version)
	if to == nil || seen.HasCustomTags() {
		return false
	}
	return model.IsLater(to.String(), seen.ClusterVersion()) && !slices.ContainsFunc(seen.RunningVersions(), to.EqualTo)
}

// isSuperseded reports whether b belongs to an earlier attempt at the upgrade, which was rolled back, and is too old
// for this attempt. Age alone is not enough, because a rollout that cannot begin would then take a backup every hour.
func isSuperseded(b *model.UpgradeBackup, set *model.StatefulSet) bool {
	return b.Generation != set.Generation && b.EndedFor > upgradeBackupReuse
}
