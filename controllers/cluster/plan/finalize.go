package plan

import (
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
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

// maxInterruption is how long members may be unhealthy before the waiting period for automatic finalization restarts.
// It is long enough for a node drain, which may happen every day.
const maxInterruption = 10 * time.Minute

// finalize returns the next step of the finalization. The step must be taken only if the boolean result is true. Call
// finalize only if the planner has nothing else to do.
func finalize(want Spec, seen Observation, now time.Time) (Step, bool) {
	upgrade := upgradeStatus(want, seen, now)
	if upgrade == nil || upgrade.Problem != "" || !seen.isRolledOut(want) {
		return Step{}, false
	}

	s := Step{
		Reason:  api.ReasonFinalizingUpgrade,
		Message: fmt.Sprintf("raising the cluster version from %s to %s", seen.clusterVersion(), upgrade.TargetVersion),
	}
	if upgrade.Finalizing {
		leader, _ := seen.Leader()
		s.Action = FinalizeUpgrade{Leader: leader, Version: upgrade.TargetVersion}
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
	s.Action = PatchStatus{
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
	specMinor := minorOf(want.Version)
	return specMinor != nil && !isLater(target, specMinor.String())
}

// finalizationDue reports whether the waiting period for an automatic finalization is over, and is not interrupted.
func finalizationDue(upgrade *api.UpgradeStatus, now time.Time) bool {
	if !upgrade.InterruptionTime.IsZero() || upgrade.FinalizationTime.IsZero() {
		return false
	}
	return !now.Before(upgrade.FinalizationTime.Time)
}

// upgradeStatus computes the new status.upgrade from the stored one. It returns nil if there is no upgrade to finalize,
// which means that the target is not later than the cluster version. isLater(a, b) reports whether version a is later
// than version b.
func upgradeStatus(want Spec, seen Observation, now time.Time) *api.UpgradeStatus {
	var upgrade api.UpgradeStatus
	if last := seen.Persisted.Upgrade; last != nil {
		upgrade = *last
	}

	if seen.allMembersHealthy() {
		// The target is the highest version that all members support. If they now run another release than the status
		// records, even another patch release, start over with a new waiting period.
		supported := seen.supportedByAll()
		otherRelease := supported != upgrade.TargetVersion || commonVersion(seen) != seen.Persisted.Version

		// Do not start over in the middle of a finalization, because FinalizeUpgrade may already have been sent.
		unfinished := isLater(upgrade.TargetVersion, seen.clusterVersion())
		stillSupported := !isLater(upgrade.TargetVersion, supported)
		staysDecided := upgrade.Finalizing && unfinished && stillSupported
		if otherRelease && !staysDecided {
			upgrade = api.UpgradeStatus{TargetVersion: supported}
		}
	}
	if !isLater(upgrade.TargetVersion, seen.clusterVersion()) {
		return nil
	}

	if upgrade.Finalizing {
		return &upgrade
	}

	// The waiting period starts only once the operator supports the new version. Otherwise, upgrading the operator
	// would finalize the upgrade immediately and make a rollback impossible.
	upgrade.Problem = want.tooNew(upgrade.TargetVersion)
	if upgrade.Problem != "" {
		return &api.UpgradeStatus{TargetVersion: upgrade.TargetVersion, Problem: upgrade.Problem}
	}

	measureHealth(&upgrade, want, seen, now)
	return &upgrade
}

// tooNew returns a message if clusterVersion is newer than the operator, and "" otherwise.
func (s Spec) tooNew(clusterVersion string) string {
	if !isLater(clusterVersion, s.OperatorVersion) {
		return ""
	}
	return fmt.Sprintf("the operator %s does not support version %s: upgrade the operator",
		s.OperatorVersion, clusterVersion)
}

// measureHealth updates the three times in u. HealthyStartTime is the start of the waiting period, and FinalizationTime
// is its end. InterruptionTime is set while the members are not all healthy and up to date, or the cluster is paused.
//
// A short interruption does not restart the waiting period. An interruption beyond maxInterruption does, and so does a
// crash or corruption, even if the operator never saw the member down.
func measureHealth(u *api.UpgradeStatus, want Spec, seen Observation, now time.Time) {
	failed := func(p Pod) bool { return p.CrashedAt.After(u.HealthyStartTime.Time) || isCorrupt(p) }
	tooLong := !u.InterruptionTime.IsZero() && now.Sub(u.InterruptionTime.Time) > maxInterruption
	if tooLong || slices.ContainsFunc(seen.Pods, failed) {
		u.HealthyStartTime = metav1.Time{}
	}

	if seen.isRolledOut(want) && seen.Image(want) == want.Image && !want.Paused {
		u.InterruptionTime = metav1.Time{}
		if u.HealthyStartTime.IsZero() {
			u.HealthyStartTime = statusTime(now)
		}
	} else if u.InterruptionTime.IsZero() {
		u.InterruptionTime = statusTime(now)
	}

	u.FinalizationTime = metav1.Time{}
	if want.FinalizeAfter > 0 && !u.HealthyStartTime.IsZero() && missingUpgradeBackup(want, seen) == "" {
		u.FinalizationTime = statusTime(u.HealthyStartTime.Add(want.FinalizeAfter))
	}
}

// allMembersHealthy reports whether every member is healthy and serves clients, and every Pod runs a member.
func (o Observation) allMembersHealthy() bool {
	leader, ok := o.Leader()
	if !ok || len(leader.membership().Members) != len(o.Pods) {
		return false
	}

	return !slices.ContainsFunc(o.Pods, func(p Pod) bool {
		serves := o.isMember(p) && p.isSteady() && p.Report.Ready && !p.Terminating
		return !serves || !o.isHealthy(leader, p.Report.MemberID)
	})
}

// isRolledOut reports whether all desired members are healthy and run the image that Observation.Image returns, and no
// object still has to be applied. It compares Pod revisions instead of image names, because admission may rewrite an
// image name.
func (o Observation) isRolledOut(want Spec) bool {
	applies := func(d DeferredStep) bool {
		_, is := d.Step.Action.(ApplyObjects)
		return is
	}
	applied := len(o.Outdated) == 0 && !slices.ContainsFunc(o.Deferred, applies)
	updated := len(o.Pods) == int(want.Replicas) && o.updatedPods() == want.Replicas
	return applied && updated && o.allMembersHealthy()
}

// supportedByAll returns the highest cluster version that all members support. Every Pod must have a report.
func (o Observation) supportedByAll() string {
	lowest := o.Pods[0].Report.Supports.Highest
	for _, p := range o.Pods {
		if highest := p.Report.Supports.Highest; isLater(lowest, highest) {
			lowest = highest
		}
	}
	return lowest
}

// checkNewerMembers adds a message to the status if members are newer than the operator. They work, so the cluster
// stays ready.
func checkNewerMembers(s *situation) finding {
	if !s.ready() {
		return finding{}
	}

	problem := s.want.tooNew(s.seen.clusterVersion()) // for example, if the cluster was created with a newer image
	if upgrade := upgradeStatus(s.want, s.seen, s.now); upgrade != nil && upgrade.Problem != "" {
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
	upgrade := upgradeStatus(s.want, s.seen, s.now)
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
	if why := missingUpgradeBackup(s.want, s.seen); why != "" {
		detail += "; it is not finalized automatically, because " + why
	}
	return finding{detail: detail}
}
