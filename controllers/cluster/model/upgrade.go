package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// maxInterruption is how long members may be unhealthy before the waiting period for automatic finalization restarts.
// It is long enough for a node drain, which may happen every day.
const maxInterruption = 10 * time.Minute

// UpgradeStatus computes the new status.upgrade from the stored one. It returns nil if there is no upgrade to finalize,
// which means that the target is not later than the cluster version. IsLater(a, b) reports whether version a is later
// than version b.
func UpgradeStatus(want Spec, seen Observation, now time.Time) *api.UpgradeStatus {
	var upgrade api.UpgradeStatus
	if last := seen.Persisted.Upgrade; last != nil {
		upgrade = *last
	}

	if seen.AllMembersHealthy() {
		// The target is the highest version that all members support. If they now run another release than the status
		// records, even another patch release, start over with a new waiting period.
		supported := seen.supportedByAll()
		otherRelease := supported != upgrade.TargetVersion || CommonVersion(seen) != seen.Persisted.Version

		// Do not start over in the middle of a finalization, because FinalizeUpgrade may already have been sent.
		unfinished := IsLater(upgrade.TargetVersion, seen.ClusterVersion())
		stillSupported := !IsLater(upgrade.TargetVersion, supported)
		staysDecided := upgrade.Finalizing && unfinished && stillSupported
		if otherRelease && !staysDecided {
			upgrade = api.UpgradeStatus{TargetVersion: supported}
		}
	}
	if !IsLater(upgrade.TargetVersion, seen.ClusterVersion()) {
		return nil
	}

	if upgrade.Finalizing {
		return &upgrade
	}

	// The waiting period starts only once the operator supports the new version. Otherwise, upgrading the operator
	// would finalize the upgrade immediately and make a rollback impossible.
	upgrade.Problem = want.TooNew(upgrade.TargetVersion)
	if upgrade.Problem != "" {
		return &api.UpgradeStatus{TargetVersion: upgrade.TargetVersion, Problem: upgrade.Problem}
	}

	measureHealth(&upgrade, want, seen, now)
	return &upgrade
}

// TooNew returns a message if clusterVersion is newer than the operator, and "" otherwise.
func (s Spec) TooNew(clusterVersion string) string {
	if !IsLater(clusterVersion, s.OperatorVersion) {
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
	failed := func(p Pod) bool { return p.CrashedAt.After(u.HealthyStartTime.Time) || IsCorrupt(p) }
	tooLong := !u.InterruptionTime.IsZero() && now.Sub(u.InterruptionTime.Time) > maxInterruption
	if tooLong || slices.ContainsFunc(seen.Pods, failed) {
		u.HealthyStartTime = metav1.Time{}
	}

	if seen.IsRolledOut(want) && seen.Image(want) == want.Image && !want.Paused {
		u.InterruptionTime = metav1.Time{}
		if u.HealthyStartTime.IsZero() {
			u.HealthyStartTime = StatusTime(now)
		}
	} else if u.InterruptionTime.IsZero() {
		u.InterruptionTime = StatusTime(now)
	}

	u.FinalizationTime = metav1.Time{}
	if want.FinalizeAfter > 0 && !u.HealthyStartTime.IsZero() && MissingUpgradeBackup(want, seen) == "" {
		u.FinalizationTime = StatusTime(u.HealthyStartTime.Add(want.FinalizeAfter))
	}
}

// AllMembersHealthy reports whether every member is healthy and serves clients, and every Pod runs a member.
func (o Observation) AllMembersHealthy() bool {
	leader, ok := o.Leader()
	if !ok || len(leader.Membership().Members) != len(o.Pods) {
		return false
	}

	return !slices.ContainsFunc(o.Pods, func(p Pod) bool {
		serves := o.IsMember(p) && p.IsSteady() && p.Report.Ready && !p.Terminating
		return !serves || !o.IsHealthy(leader, p.Report.MemberID)
	})
}

// IsRolledOut reports whether all desired members are healthy and run the image that Observation.Image returns, and no
// object still has to be applied. It compares Pod revisions instead of image names, because admission may rewrite an
// image name.
func (o Observation) IsRolledOut(want Spec) bool {
	applies := func(d DeferredStep) bool {
		_, is := d.Step.Action.(ApplyObjects)
		return is
	}
	applied := len(o.Outdated) == 0 && !slices.ContainsFunc(o.Deferred, applies)
	updated := len(o.Pods) == int(want.Replicas) && o.UpdatedPods() == want.Replicas
	return applied && updated && o.AllMembersHealthy()
}

// supportedByAll returns the highest cluster version that all members support. Every Pod must have a report.
func (o Observation) supportedByAll() string {
	lowest := o.Pods[0].Report.Supports.Highest
	for _, p := range o.Pods {
		if highest := p.Report.Supports.Highest; IsLater(lowest, highest) {
			lowest = highest
		}
	}
	return lowest
}

// BlockingCluster is another cluster whose rollout of the operator's image must finish first. The zero value means that
// there is none.
type BlockingCluster struct {
	// Name includes the namespace.
	Name string
	// Stalled is true if the rollout will not finish without intervention.
	Stalled bool
}

// IsQueued reports whether the cluster keeps its old image only because its turn has not started yet. want.Image is the
// operator's image, and o.Persisted is the cluster's status.
func (o Observation) IsQueued(want Spec) bool {
	if !want.FollowsOperator || o.Persisted.Image == "" || o.Persisted.Image == want.Image {
		return false
	}

	rollout := o.Persisted.Rollout
	begun := o.TemplateImage() == want.Image || (rollout != nil && rollout.Image == want.Image)
	if begun {
		return false
	}

	// A rollback never waits for its turn, because it may end an outage. MinorOf is nil for an unknown version.
	goesBack := MinorOf(want.Version) != nil && IsLater(o.Persisted.Version, want.Version)
	if goesBack {
		return false
	}

	// An unsupported upgrade is rejected rather than queued.
	return UnsupportedUpgrade(want, want.Version, o) == ""
}

// DependsOnOthers reports whether the planner needs to know which other cluster is blocking (Observation.Blocking). It
// does while the cluster waits for its turn, and while its upgrade waits to be finalized.
func (o Observation) DependsOnOthers(want Spec) bool {
	return o.IsQueued(want) || (want.FollowsOperator && o.Persisted.Upgrade != nil)
}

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

// String names the backup in a message.
func (b *UpgradeBackup) String() string {
	if b.Name == "" {
		return "its RaftBackup"
	}
	return "RaftBackup " + b.Name
}

// MissingUpgradeBackup explains why the lack of a backup prevents an automatic finalization, or returns "".
func MissingUpgradeBackup(want Spec, seen Observation) string {
	b := cmp.Or(seen.UpgradeBackup, &UpgradeBackup{})
	switch {
	case !want.HasBackupTarget || b.Complete:
		return ""
	case b.Failed && b.Name == "":
		return "its RaftBackup cannot be created" + WithReason(b.Message)
	case b.Failed:
		return b.String() + " has failed: correct the cause, and delete that RaftBackup to take another"
	}
	return b.String() + " is not complete yet"
}
