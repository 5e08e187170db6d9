package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/controllers/cluster/model"
)

// worldWithBucket returns a healthy cluster of release 1.5.0 with a backup target, which finalizes upgrades quickly.
func worldWithBucket(t *testing.T, bucket bucketState) *world {
	w := readyWorld(t)
	w.want.HasBackupTarget = true
	w.want.FinalizeAfter = 5 * time.Second
	w.bucket = bucket
	return w
}

func (w *world) changeRelease(minor int) {
	w.setVersion(minor)
	w.setGoodTemplate()
}

// steps runs the world for n iterations, and returns the last step.
func (w *world) steps(t *testing.T, n int) (last Step) {
	t.Helper()
	for range n {
		w.tick()
		last = w.reconcile()
	}
	if len(w.violations) > 0 {
		t.Fatalf("invariants are violated: %v\n%s", w.violations, w.recentLog())
	}
	return last
}

// requireUpgradeState checks how many Pods run release 1.6, the minor number of the cluster version, and the number of
// RaftBackups.
func (w *world) requireUpgradeState(t *testing.T, upgraded, clusterMinor, backups int) {
	t.Helper()
	pods := slices.DeleteFunc(slices.Clone(w.pods[:]), func(p *podState) bool { return p == nil || p.minor != 6 })
	if len(pods) != upgraded || w.serving.minor != clusterMinor || len(w.backups) != backups {
		t.Fatalf("%d upgraded Pods, cluster version 1.%d and %d backups; want %d, 1.%d and %d\n%s",
			len(pods), w.serving.minor, len(w.backups), upgraded, clusterMinor, backups, w.recentLog())
	}
}

func requireMessage(t *testing.T, s Step, want string) {
	t.Helper()
	if !strings.Contains(s.Message, want) {
		t.Errorf("step = %s, want its message to contain %q", s, want)
	}
}

func TestUpgradeWaitsForItsBackup(t *testing.T) {
	w := worldWithBucket(t, bucketHangs)
	w.want.ProgressDeadline = 5 * time.Second
	w.changeRelease(6)
	s := w.steps(t, 30)
	w.requireUpgradeState(t, 0, 5, 1)
	requireMessage(t, s, "the upgrade to 1.6.0 waits for RaftBackup backup")
	if s.Stalled != "" {
		t.Errorf("step = %s, want a long backup not to count against the progress deadline", s)
	}

	w.bucket = bucketWorks
	w.steps(t, 60)
	w.requireUpgradeState(t, 3, 6, 1)
}

func TestOnlyAnUpgradeWithATargetTakesABackup(t *testing.T) {
	w := worldWithBucket(t, bucketHangs)
	w.setGoodTemplate()
	w.steps(t, 30)
	w.requireUpgradeState(t, 0, 5, 0)

	w.want.HasBackupTarget = false
	w.changeRelease(6)
	w.steps(t, 30)
	w.requireUpgradeState(t, 3, 6, 0)
}

func TestFailedBackupPreventsOnlyTheAutomaticFinalization(t *testing.T) {
	for name, remedy := range map[string]func(*world){
		"a request":          func(w *world) { w.want.FinalizeUpgrade = "1.6" },
		"another backup":     func(w *world) { w.backups, w.bucket = nil, bucketWorks },
		"the target is gone": func(w *world) { w.want.HasBackupTarget = false },
	} {
		t.Run(name, func(t *testing.T) {
			w := worldWithBucket(t, bucketFails)
			w.changeRelease(6)
			w.steps(t, 60)
			w.now = w.now.Add(48 * time.Hour)
			s := w.steps(t, 10)
			w.requireUpgradeState(t, 3, 5, 1)
			requireMessage(t, s, "has failed: correct the cause")
			if !s.Healthy() || !w.persisted.Upgrade.FinalizationTime.IsZero() {
				t.Errorf("step = %s and upgrade = %+v, want a ready cluster without a finalization time",
					s, w.persisted.Upgrade)
			}

			remedy(w)
			w.steps(t, 20)
			w.requireUpgradeState(t, 3, 6, 1)
		})
	}
}

func TestRefusedRaftBackupDoesNotBlockTheUpgrade(t *testing.T) {
	w := worldWithBucket(t, bucketWorks)
	w.rejectedAction = model.CreateUpgradeBackup{}
	w.changeRelease(6)
	w.steps(t, 60)
	w.requireUpgradeState(t, 3, 5, 0)

	w.rejectedAction = nil
	w.steps(t, 30)
	w.requireUpgradeState(t, 3, 6, 1)
}

func TestRepairDoesNotWaitForTheBackup(t *testing.T) {
	w := worldWithBucket(t, bucketHangs)
	w.slowDownTemplate(0)
	w.steps(t, 3)
	w.changeRelease(6)
	w.steps(t, 30)
	w.requireUpgradeState(t, 3, 5, 1)
}

func TestRollbackDoesNotWaitForTheBackup(t *testing.T) {
	w := worldWithBucket(t, bucketFails)
	w.changeRelease(6)
	w.steps(t, 60)

	w.backups, w.bucket = nil, bucketHangs
	w.changeRelease(5)
	w.steps(t, 30)
	w.requireUpgradeState(t, 0, 5, 0)
}

// The operator learns only from the members that an image without a tag is an upgrade.
func TestUnrecognizedUpgradeIsBackedUpBeforeTheFinalization(t *testing.T) {
	w := worldWithBucket(t, bucketHangs)
	w.changeRelease(6)
	w.removeTag()
	requireMessage(t, w.steps(t, 30), "is not complete yet")
	w.requireUpgradeState(t, 3, 5, 1)

	w.bucket = bucketWorks
	w.steps(t, 10)
	w.requireUpgradeState(t, 3, 6, 1)
}

func TestRepeatedUpgradeReusesARecentBackup(t *testing.T) {
	w := worldWithBucket(t, bucketWorks)
	w.want.FinalizeAfter = 0
	for _, attempt := range []struct {
		after   time.Duration
		backups int
	}{{0, 1}, {30 * time.Minute, 1}, {time.Hour, 2}} {
		w.now = w.now.Add(attempt.after)
		w.changeRelease(6)
		w.steps(t, 40)
		w.requireUpgradeState(t, 3, 5, attempt.backups)

		w.changeRelease(5)
		w.steps(t, 40)
	}
}

func TestStuckUpgradeTakesOneBackup(t *testing.T) {
	w := worldWithBucket(t, bucketWorks)
	w.refusedKind = kindPod
	w.changeRelease(6)
	for range 3 {
		w.steps(t, 20)
		w.now = w.now.Add(2 * time.Hour)
	}
	w.requireUpgradeState(t, 0, 5, 1)
}
