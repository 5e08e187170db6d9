package plan

import (
	"fmt"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// After an upgrade, members behave like the previous release until the cluster version is raised. Raising it finalizes
// the upgrade and cannot be undone. That happens when the user requests it, or automatically once the members have been
// healthy for a waiting period (Spec.FinalizeAfter). With a backup target, the latter also needs the backup that
// upgrade_backup.go describes.
//
// Because the response to the FinalizeUpgrade request may be lost, the operator first records the decision in the
// status. For an upgrade from 0.2 to 0.3:
//
//	step               status.version   clusterVersion   status.upgrade        allowed images
//	before             0.2.0            0.2                                    0.2, 0.3
//	all Pods updated   0.3.0            0.2              to 0.3                0.2, 0.3
//	PatchStatus        0.3.0            0.2              to 0.3, finalizing    0.3
//	FinalizeUpgrade    0.3.0            0.3                                    0.3, 0.4
//
// Invariants:
//
//  1. FinalizeUpgrade is sent only while the stored status has the finalizing flag.
//  2. The flag is written only while all members are healthy and the spec requests no earlier image. The write fails if
//     the spec has changed in the meantime, so a rollback either comes first and prevents the finalization, or comes
//     second and is rejected.
//  3. The same write sets status.image, so the image that is used instead of a rejected image supports the new cluster
//     version.
//  4. The operator that writes the flag is not older than the new cluster version, so it can still manage the members.

// finalize returns the next step of the finalization. The step must be taken only if the boolean result is true. Call
// finalize only if the planner has nothing else to do.
func finalize(want Spec, seen Observation, now time.Time) (Step, bool) {
	upgrade := model.UpgradeStatus(want, seen, now)
	if upgrade == nil || upgrade.Problem != "" || !seen.IsRolledOut(want) {
		return Step{}, false
	}

	s := Step{
		Reason:  api.ReasonFinalizingUpgrade,
		Message: fmt.Sprintf("raising the cluster version from %s to %s", seen.ClusterVersion(), upgrade.TargetVersion),
	}
	if upgrade.Finalizing {
		leader, _ := seen.Leader()
		s.Action = model.FinalizeUpgrade{Leader: leader, Version: upgrade.TargetVersion}
		s.Event = api.EventUpgradeFinalized
		return s, true
	}

	requested := finalizationRequested(want, seen, upgrade.TargetVersion)
	if backup, needed := backUpBeforeFinalization(want, seen, upgrade.TargetVersion); needed && !requested {
		return backup, true
	}

	// Record the decision. An automatic finalization waits while the rollout of another RaftCluster is blocking
	// (seen.Blocking). UnlessBlocked repeats that check at the time of the write. A user's request does not wait.
	automatic := finalizationDue(upgrade, now) && seen.Blocking.Name == ""
	upgrade.Finalizing = true
	s.Action = model.PatchStatus{
		Image:         seen.Image(want),
		Upgrade:       upgrade,
		UnlessBlocked: want.FollowsOperator && !requested,
	}
	return s, requested || automatic
}

// finalizationRequested reports whether the user has asked to finalize the upgrade to target, and is not rolling that
// upgrade back. With members on 0.3:
//
//	the spec's image   the request
//	0.2                is ignored, because this is a rollback
//	0.3                counts
//	0.4                counts, because that image is rejected until 0.3 is finalized
func finalizationRequested(want Spec, seen Observation, target string) bool {
	if want.FinalizeUpgrade != target {
		return false
	}
	if seen.Image(want) == want.Image { // the spec's image is the image in use
		return true
	}
	specMinor := model.MinorOf(want.Version)
	return specMinor != nil && !model.IsLater(target, specMinor.String())
}

// finalizationDue reports whether the waiting period for an automatic finalization is over, and is not interrupted.
func finalizationDue(upgrade *api.UpgradeStatus, now time.Time) bool {
	if !upgrade.InterruptionTime.IsZero() || upgrade.FinalizationTime.IsZero() {
		return false
	}
	return !now.Before(upgrade.FinalizationTime.Time)
}

// checkNewerMembers adds a message to the status if members are newer than the operator. They work, so the cluster
// stays ready.
func checkNewerMembers(s *situation) finding {
	if !s.ready() {
		return finding{}
	}

	problem := s.want.TooNew(s.seen.ClusterVersion()) // for example, if the cluster was created with a newer image
	if upgrade := model.UpgradeStatus(s.want, s.seen, s.now); upgrade != nil && upgrade.Problem != "" {
		problem = "the upgrade is not finalized, because " + upgrade.Problem + ", or roll back to the previous image"
	}
	if problem == "" {
		return finding{}
	}
	return finding{reason: api.ReasonUnsupportedUpgradePath, message: "all members are healthy; " + problem}
}

// checkUnfinalizedUpgrade tells the user until when an upgrade can be rolled back.
func checkUnfinalizedUpgrade(s *situation) finding {
	if !s.ready() {
		return finding{}
	}
	upgrade := model.UpgradeStatus(s.want, s.seen, s.now)
	if upgrade == nil || upgrade.Finalizing {
		return finding{}
	}

	when := "by kubectl raft finalize-upgrade -n " + s.want.Namespace + " " + s.want.Name
	if !upgrade.FinalizationTime.IsZero() {
		when = "at " + upgrade.FinalizationTime.UTC().Format(time.RFC3339)
		if other := s.seen.Blocking.Name; other != "" {
			when = "after the rollout of RaftCluster " + other
		}
	}
	detail := "the upgrade to " + upgrade.TargetVersion + " can be rolled back until it is finalized " + when
	if why := model.MissingUpgradeBackup(s.want, s.seen); why != "" {
		detail += "; it is not finalized automatically, because " + why
	}
	return finding{detail: detail}
}
