package plan

import (
	"slices"
	"strings"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file adds the backup before an upgrade to the simulated cluster (see world_test.go). It checks that the first
// Pod of a healthy cluster is upgraded only after that backup has ended, that nothing else waits for the backup, that
// no upgrade is finalized automatically without it, and that the backups do not pile up.

// bucketState is what happens to a backup.
type bucketState int

const (
	bucketWorks bucketState = iota
	bucketFails
	bucketHangs // the backup fails after its timeout
)

// A simulated backup takes backupDuration. backupTimeout stands for the real timeout, which no world would reach.
const backupDuration, backupTimeout = 4 * time.Second, 40 * time.Second

// backupState is a simulated RaftBackup. cluster and clusterVersion are the parts of its label.
type backupState struct {
	model.UpgradeBackup
	cluster, clusterVersion string
	createdAt, endedAt      time.Time
}

// upgradeBackupState is the part of the world that concerns these backups. backups are sorted by age.
type upgradeBackupState struct {
	bucket  bucketState
	backups []backupState
}

func upgradeBackupFaults() []fault {
	return []fault{
		{"an upgrade of a cluster with a backup target", func(w *world, n int) bool {
			w.want.HasBackupTarget = true
			w.bucket = bucketState(w.rng.IntN(3))
			w.want.FinalizeAfter = time.Duration(1+n) * time.Second
			w.setVersion(w.minor + 1)
			w.setGoodTemplate()
			return true
		}},
		{"the backup target is added, or removed", func(w *world, _ int) bool {
			w.want.HasBackupTarget = !w.want.HasBackupTarget
			w.resourceVersion++
			return true
		}},
		{"RaftBackups are deleted, and refused", func(w *world, _ int) bool {
			w.backups = nil
			w.rejectedAction = model.CreateUpgradeBackup{}
			return true
		}},
	}
}

// runBackups ends the backups whose time has come.
func (w *world) runBackups() {
	for i := range w.backups {
		b := &w.backups[i]
		age := w.now.Sub(b.createdAt)
		due := age >= backupTimeout || (age >= backupDuration && w.bucket != bucketHangs)
		if due && b.endedAt.IsZero() {
			b.endedAt = w.now
			b.Complete = w.bucket == bucketWorks
			b.Failed = !b.Complete
		}
	}
}

// newestBackup returns the newest backup for the cluster ID and the cluster version in the status, or nil.
func (w *world) newestBackup() *backupState {
	for i, b := range slices.Backward(w.backups) {
		if b.cluster == w.persisted.ClusterID && b.clusterVersion == w.persisted.ClusterVersion {
			return &w.backups[i]
		}
	}
	return nil
}

func (w *world) observeUpgradeBackup(s *snapshot) {
	b := w.newestBackup()
	if b == nil || !w.want.HasBackupTarget {
		return
	}
	s.seen.UpgradeBackup = new(b.UpgradeBackup)
	if !b.endedAt.IsZero() {
		s.seen.UpgradeBackup.EndedFor = w.now.Sub(b.endedAt)
	}
}

func (w *world) createUpgradeBackup(s Step, a model.CreateUpgradeBackup) {
	last := w.newestBackup()
	if last != nil && last.Name != a.Supersedes {
		return
	}
	if last != nil && (last.endedAt.IsZero() || w.now.Sub(last.endedAt) < time.Hour) {
		w.violation("%s, although backup %s is recent", s, last.Name)
	}

	w.backups = append(w.backups, backupState{
		UpgradeBackup:  model.UpgradeBackup{Name: w.newID("backup"), Generation: a.Generation},
		cluster:        w.persisted.ClusterID,
		clusterVersion: w.persisted.ClusterVersion,
		createdAt:      w.now,
	})
}

// checkUpgradeBackup checks step s, which was planned from the snapshot at, against the state of the backup.
func (w *world) checkUpgradeBackup(at *snapshot, s Step) {
	set, b := at.seen.StatefulSet, at.seen.UpgradeBackup
	if !at.want.HasBackupTarget || set == nil {
		return
	}

	// The upgrade is about to begin if all Pods are outdated, and run the release of the cluster version.
	from := at.seen.ClusterVersion()
	isAhead := func(p Pod) bool {
		return p.Report == nil || minorIn(p.Report.Version) != minorIn(from) || p.Revision == set.Revision
	}
	mustBackUp := minorIn(set.Version) > minorIn(from) && set.Image != at.seen.Persisted.Image &&
		!slices.ContainsFunc(at.seen.Pods, isAhead) && at.seen.AllMembersHealthy()
	hasEnded := b != nil && (b.Complete || b.Failed)

	switch a := s.Action.(type) {
	case model.EvictPod, model.DeletePod:
		if s.Reason == api.ReasonRollingUpdate && mustBackUp && !hasEnded {
			w.violation("%s begins the upgrade before its backup has ended", s)
		}
	case model.Wait:
		waitsForBackup := s.Reason == api.ReasonRollingUpdate && isWaitForBackup(s)
		isUpgrade := minorIn(set.Version) > minorIn(from)
		if waitsForBackup && (hasEnded || !isUpgrade || !at.seen.AllMembersHealthy()) {
			w.violation("%s, although this is a repair or a rollback, or the backup has ended", s)
		}
	case model.PatchStatus:
		automatic := a.Upgrade != nil && at.want.FinalizeUpgrade != a.Upgrade.TargetVersion
		if automatic && (b == nil || !b.Complete) {
			w.violation("%s finalizes the upgrade without a backup", s)
		}
	}
}

func isWaitForBackup(s Step) bool { return strings.Contains(s.Message, " waits for RaftBackup ") }
