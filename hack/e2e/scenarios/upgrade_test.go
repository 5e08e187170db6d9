package scenarios

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/version"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/upgrade"
)

// upgradeScenarios returns the scenario for the previous release, the only one that has a rolling upgrade.
func (s *suite) upgradeScenarios() []scenario {
	from := upgrade.Latest()
	return []scenario{{
		name: "upgrade from " + from.Name + ": helm upgrade under load, with pinned and hibernated clusters",
		run:  func(t *testing.T) { s.upgradedFrom(t, from) },
	}}
}

// upgradedFrom installs the chart and the programs of a release, creates clusters, and upgrades and rolls back the
// operator with Helm:
//
//	             helm upgrade   rollback   upgrade   finalize   rollback
//	following    current        old        current   final      refused
//	single       current        old        current              old
//	open         current        old        current              old, and finalized at the end
//	pinned       old            old        old
//	hibernated   current, when it wakes
func (s *suite) upgradedFrom(t *testing.T, from upgrade.Release) {
	defer s.reinstallSample(t) // even if the scenario fails
	old, current := s.installRelease(t, from), s.currentBuild()
	u := s.newOldClusters(t, old)
	c := u.following
	id := c.get(t).Status.ClusterID
	pinnedPods := u.pinned.uids(t)

	r := c.load(t)
	before := c.secondBetween(t, "state/before", "state/after")
	pinnedBefore := u.pinned.secondBetween(t, "state/before", "state/after")
	openBefore := u.open.secondBetween(t, "state/before", "state/after")
	openBackups := u.open.completeBackups(t)

	r.during(planned, "helm upgrade from "+from.Name, func() {
		statuses := len(c.seen.Of(c.namespace, c.name, 0))
		s.upgradeAsDocumented(t)
		u.awaitBuild(t, current, old)
		c.requireMixedVersions(t, statuses, old.version, current.version)
	})
	if !c.wasQueued() && !u.single.wasQueued() && !u.open.wasQueued() {
		t.Error("no cluster has waited for another")
	}
	upgradeBackup := c.checkBackedUpFirst(t)
	u.open.checkBackedUpFirst(t)
	u.pinned.checkUpgradeBackups(t)
	u.open.checkStillOpen(t)
	u.pinned.awaitBuild(t, old, old)
	u.pinned.samePods(t, pinnedPods)

	// After a rollback, the old release must also read a data directory that this release has created.
	c.loseVolume(t, c.follower(t))
	kept := c.rememberIDs(t, 3)
	u.checkPinned(t, old, pinnedBefore)
	u.checkWaking(t, current, old)

	r.during(planned, "helm rollback to "+from.Name, func() {
		s.rollBack(t, old)
		u.awaitBuild(t, old, old)
	})
	c.awaitScheduledBackup(t)
	u.pinned.deleteFollower(t)
	u.pinned.awaitBuild(t, old, old)

	r.during(planned, "helm upgrade again", func() {
		s.upgradeAsDocumented(t)
		u.awaitBuild(t, current, old)
	})

	c.checkUpgradeBackups(t, upgradeBackup) // neither the rollback nor the second attempt has taken another

	c.finalizeOnceHealthy(t, r)
	c.awaitBuild(t, current, current)
	u.checkRollbackRefused(t, r, old, current)
	c.awaitScheduledBackup(t)

	result := r.stopAndCheckHistory()
	c.requireEqualStates(t, 3)
	c.oneCluster(t, 3, id)
	kept() // a member with another hash would have been replaced
	c.checkWrites(t, u.application, true)
	u.single.checkState(t, "state/before")

	at, err := time.Parse(time.RFC3339, before)
	if err != nil {
		t.Fatal(err)
	}
	clone := c.cloneAt(t, before)
	clone.checkState(t, "state/before")
	checkRestoredTo(t, result, clone.keys(t, ""), at.Sub(result.Began))

	raft := u.open.plugin(t)
	raft.expect(t, raft.command(t.Context(), "finalize-upgrade", "--yes"), 0)
	u.open.awaitBuild(t, current, current)
	u.open.checkStillOpen(t)
	u.open.checkNothingPruned(t, openBackups, openBefore)
	u.open.closeAsDocumented(t)
}

// upgradeBackups returns the RaftBackups that the operator has created for upgrades in the cluster's namespace.
func (c cluster) upgradeBackups(t *testing.T) []api.RaftBackup {
	t.Helper()
	list := &api.RaftBackupList{}
	err := c.k.API.List(t.Context(), list, client.InNamespace(c.namespace), client.HasLabels{api.LabelUpgradeOf})
	if err != nil {
		t.Fatal(err)
	}
	return list.Items
}

// checkUpgradeBackups checks the names of the RaftBackups that the operator has created for upgrades.
func (c cluster) checkUpgradeBackups(t *testing.T, want ...string) {
	t.Helper()
	var names []string
	for _, b := range c.upgradeBackups(t) {
		names = append(names, b.Name)
	}
	if !slices.Equal(names, want) {
		t.Errorf("%s has the upgrade backups %q, want %q", c.namespace, names, want)
	}
}

// checkBackedUpFirst checks that one backup was complete before the first Pod of an upgraded cluster was replaced, and
// that the upgrade will therefore be finalized automatically. It returns the name of the RaftBackup.
func (c cluster) checkBackedUpFirst(t *testing.T) string {
	t.Helper()
	backups := c.upgradeBackups(t)
	if len(backups) != 1 || !meta.IsStatusConditionTrue(backups[0].Status.Conditions, api.BackupComplete) {
		t.Fatalf("%s has the upgrade backups %+v, want one that is complete", c.namespace, backups)
	}
	completed := meta.FindStatusCondition(backups[0].Status.Conditions, api.BackupComplete).LastTransitionTime

	pods, err := c.k.Pods(t.Context(), c.namespace, api.LabelCluster+"="+c.name)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range pods {
		if p.CreationTimestamp.Before(&completed) {
			t.Errorf("Pod %s was replaced at %v, before the backup was complete at %v",
				p.Name, p.CreationTimestamp, completed)
		}
	}

	if u := c.get(t).Status.Upgrade; u == nil || u.FinalizationTime.IsZero() {
		t.Errorf("status.upgrade is %+v, want a finalization time", u)
	}
	return backups[0].Name
}

// checkStillOpen checks that a client without credentials can write, and that the status and the plugin report it.
func (c cluster) checkStillOpen(t *testing.T) {
	t.Helper()
	c.inPlainText().put(t, "anonymous", "1")
	c.awaitAccess(t, api.ReasonNotEnforced)
	if status := c.get(t).Status.TLS; !status.AnonymousMetrics {
		t.Errorf("status.tls is %+v, want anonymous metrics", status)
	}

	// The note is missing while the operator gets no answer in time.
	raft := c.plugin(t)
	c.until(t, "kubectl raft check reports the anonymous access", func(ctx context.Context) error {
		out, _ := raft.command(ctx, "check").CombinedOutput()
		if !strings.Contains(string(out), "full access without credentials") {
			return fmt.Errorf("it prints:\n%s", out)
		}
		return nil
	})
}

// checkNothingPruned lets the current release take a scheduled backup. The backups and the archive of the old release
// must still be restorable afterwards.
func (c cluster) checkNothingPruned(t *testing.T, backups []string, second string) {
	t.Helper()
	c.awaitScheduledBackup(t)
	c.completeBackups(t)

	raft := c.plugin(t)
	clone := c
	clone.name = "oldest"
	raft.expect(t, raft.command(t.Context(), "clone", clone.name, "--backup", slices.Min(backups)), 0)
	clone.awaitReady(t, 1)

	c.cloneAt(t, second).checkState(t, "state/before")
}

// closeAsDocumented requires credentials in the cluster that allows anonymous access.
func (c cluster) closeAsDocumented(t *testing.T) {
	t.Helper()
	c.patch(t, `{"spec":{"anonymousAccess":false,"anonymousMetrics":false}}`)
	c.until(t, "an anonymous client is denied", func(ctx context.Context) error {
		return c.checkOutput(ctx, clientPod(), c.inPlainText().service(), "get anonymous", "user name is empty")
	})
	if status := c.awaitReady(t, 1).Status.TLS; status.AnonymousMetrics {
		t.Errorf("status.tls is %+v, want no anonymous metrics", status)
	}
	c.put(t, "root", "1")
}

// checkPinned lets the current operator manage members and Jobs of the old release: it restarts a Pod, replaces a
// member, takes a backup, and restores a second from before the operator's upgrade in place.
func (u oldClusters) checkPinned(t *testing.T, old build, second string) {
	t.Helper()
	c := u.pinned
	c.deleteFollower(t)
	c.awaitBuild(t, old, old)
	c.loseVolume(t, c.follower(t))
	c.awaitScheduledBackup(t)
	c.checkState(t, "state/before", "state/after")

	raft := c.plugin(t)
	raft.expect(t, raft.command(t.Context(), "status"), 0)
	raft.expect(t, raft.command(t.Context(), "restore", "--yes", "--to-time", second), 0)
	c.awaitBuild(t, old, old)
	c.checkState(t, "state/before")
}

// checkWaking wakes the hibernated cluster, and deletes it afterwards.
func (u oldClusters) checkWaking(t *testing.T, current, old build) {
	t.Helper()
	c := u.hibernated
	c.awaitReason(t, api.ConditionReady, api.ReasonHibernated)
	c.resize(t, 3)
	c.awaitBuild(t, current, old)
	c.checkState(t, "state/before")
	c.deleteAndWait(t, 3)
}

// finalizeOnceHealthy requests the finalization while a member is down, and checks that the operator waits for it.
func (c cluster) finalizeOnceHealthy(t *testing.T, r runningLoad) {
	t.Helper()
	raft := c.plugin(t)
	c.stopFor(t, c.follower(t), func() {
		c.awaitReason(t, api.ConditionDegraded, api.ReasonMemberUnhealthy)
		raft.expect(t, raft.command(t.Context(), "finalize-upgrade", "--yes"), 0, "finalizes the upgrade")
		r.awaitWrites(1000) // gives the operator time to reconcile
		if u := c.get(t).Status.Upgrade; u == nil || u.Finalizing {
			t.Errorf("the upgrade is finalized while a member is down: %+v", u)
		}
	})
}

// checkRollbackRefused rolls the operator back after one cluster has been finalized, and upgrades it again.
func (u oldClusters) checkRollbackRefused(t *testing.T, r runningLoad, old, current build) {
	t.Helper()
	c := u.following
	pods, incarnations := c.uids(t), c.incarnations(t, 3)

	r.during(planned, "helm rollback, refused", func() {
		c.rollBack(t, old)
		c.awaitStalled(t, api.ReasonUnsupportedUpgradePath, "is rejected")
		u.single.awaitBuild(t, old, old)
		u.open.awaitBuild(t, old, old)
		c.upgradeAsDocumented(t)
		c.awaitBuild(t, current, current)
		u.single.awaitBuild(t, current, old)
		u.open.awaitBuild(t, current, old)
	})

	c.samePods(t, pods)
	c.sameIncarnations(t, incarnations)
	c.survivesUncheckedDowngrade(t, r, old, current)
}

// survivesUncheckedDowngrade gives a finalized cluster the old release under a tag that is no version, and then its own
// release again.
func (c cluster) survivesUncheckedDowngrade(t *testing.T, r runningLoad, old, own build) {
	t.Helper()
	if err := c.loadProduct(t.Context(), old.source, old.programs, imageOf("old")); err != nil {
		t.Fatal(err)
	}

	c.patch(t, fmt.Sprintf(`{"spec":{"image":%q}}`, imageOf("old")))
	c.until(t, "a member names the release to run", func(ctx context.Context) error {
		text, err := c.k.Run(ctx, c.k.Kubectl, "logs", "-n", c.namespace, "-l", api.LabelVersion+"=old")
		if err == nil && !strings.Contains(text, "run Raftsman "+clusterVersionOf(own.version)) {
			err = fmt.Errorf("the log is %q", text)
		}
		return err
	})
	r.awaitWrites(1000)
	if live := c.get(t); live.Status.ReadyReplicas != 2 || live.Status.UpdatedReplicas != 1 {
		t.Errorf("the old release has not stopped exactly one member: %s", kube.Brief(live))
	}

	c.defaultImage(t)
	c.awaitBuild(t, own, own)
}

// cloneAt restores a second of the cluster's archive into a new cluster.
func (c cluster) cloneAt(t *testing.T, second string) cluster {
	t.Helper()
	clone := c
	clone.name = "earlier"

	raft := c.plugin(t)
	raft.expect(t, raft.command(t.Context(), "clone", clone.name, "--to-time", second), 0)
	clone.awaitReady(t, 1)
	clone.verifiedRestore(t)
	return clone
}

// clusterVersionOf returns 0.3 for 0.3.1.
func clusterVersionOf(release string) string {
	v := version.MustParseGeneric(release)
	return fmt.Sprintf("%d.%d", v.Major(), v.Minor())
}

// awaitBuild waits until all members run one build, and behave like another or the same.
func (c cluster) awaitBuild(t *testing.T, runs, behavesLike build) {
	t.Helper()
	want := clusterVersionOf(behavesLike.version)
	what := fmt.Sprintf("image %s with cluster version %s", runs.image(), want)
	live := c.awaitState(t, what, func(live *api.RaftCluster) error {
		s := live.Status
		if s.Image != runs.image() || s.ClusterVersion != want || (s.Upgrade == nil) != (runs == behavesLike) {
			return fmt.Errorf("image %s, cluster version %s, upgrade %+v", s.Image, s.ClusterVersion, s.Upgrade)
		}
		return nil
	})

	n := *live.Spec.Replicas
	c.awaitReady(t, n)
	c.checkVersion(t, int(n), runs.version)
	for _, m := range c.members(t, int(n), admin.StatusOptions{}) {
		if m.ClusterVersion != want {
			t.Errorf("%s has cluster version %s, want %s", m.Name, m.ClusterVersion, want)
		}
	}
}

func (c cluster) wasQueued() bool {
	return slices.ContainsFunc(c.seen.Of(c.namespace, c.name, 0), func(live *api.RaftCluster) bool {
		return condition(live, api.ConditionReady).Reason == api.ReasonUpgradeQueued
	})
}

// checkVersion checks that the status and all members report a version.
func (c cluster) checkVersion(t *testing.T, n int, want string) {
	t.Helper()
	status := c.get(t).Status
	if status.Version != want || len(status.Members) != n {
		t.Errorf("the status has version %q and %d members, want %s and %d",
			status.Version, len(status.Members), want, n)
	}
	for _, m := range status.Members {
		if m.Version != want {
			t.Errorf("%s has version %s, want %s", m.Name, m.Version, want)
		}
	}
}

// requireMixedVersions checks the statuses from the given one on: at some time, members of both versions ran together,
// and at most one member was not ready at any time.
func (c cluster) requireMixedVersions(t *testing.T, from int, versions ...string) {
	t.Helper()
	slices.Sort(versions)
	both := false
	for _, live := range c.seen.Of(c.namespace, c.name, from) {
		var told []string
		for _, m := range live.Status.Members {
			if m.Version != "" {
				told = append(told, m.Version)
			}
		}
		slices.Sort(told)
		both = both || slices.Equal(slices.Compact(told), versions)
		if n := live.Status.ReadyReplicas; n < live.Status.Replicas-1 {
			t.Errorf("only %d of %d members were ready: %s", n, live.Status.Replicas, kube.Brief(live))
		}
	}

	if !both {
		t.Errorf("no status with members of the versions %v at the same time", versions)
	}
}

// awaitStalled waits until the cluster is Stalled with the given reason and a message that contains says.
func (c cluster) awaitStalled(t *testing.T, reason, says string) *api.RaftCluster {
	t.Helper()
	return c.awaitState(t, "Stalled by "+reason, func(live *api.RaftCluster) error {
		is := condition(live, api.ConditionStalled)
		if is.Status != "True" || is.Reason != reason || is.ObservedGeneration != live.Generation ||
			!strings.Contains(is.Message, says) {
			return fmt.Errorf("Stalled is %q, %s for generation %d: %s",
				is.Status, is.Reason, is.ObservedGeneration, is.Message)
		}
		return nil
	})
}
