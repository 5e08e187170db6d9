package plan

import (
	"math/rand/v2"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

func newMigratingWorld(t *testing.T) *world {
	t.Helper()
	migration := &model.Migration{Source: &admin.Source{Endpoints: []string{"http://etcd:2379"}}}
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3, Migration: migration})
	w.awaitReason(t, api.ReasonReadyForCutOver)
	return w
}

func TestAllMembersHaveTheCopyBeforeTheCutOver(t *testing.T) {
	w := newMigratingWorld(t)
	status := w.status()
	if status.VotingMembers != 3 || status.Migration.Phase != "Following" {
		t.Errorf("%d voters in the phase %s, want 3 that follow", status.VotingMembers, status.Migration.Phase)
	}
	for _, kind := range []string{api.ConditionReady, api.ConditionAvailable} {
		if meta.IsStatusConditionTrue(status.Conditions, kind) {
			t.Errorf("%s is True before the cut-over", kind)
		}
	}

	// Restarted members have forgotten the source.
	for _, p := range w.pods[:3] {
		p.running = false
	}
	w.want.Migration.CutOver = true
	if !w.runUntil(maxIterations, func() bool { return w.status().Migration.Phase == api.PhaseComplete }) {
		t.Fatalf("status = %+v, want a complete migration", w.status())
	}
	if w.serving.isStandby {
		t.Error("the migration is Complete before the cluster serves clients")
	}
	w.want.Migration = nil // as in package observe
	w.requireDone(t)
}

// A RaftCluster that is recreated without the migration must not take the missing field for a cut-over.
func TestUnfinishedMigrationIsNeverOpened(t *testing.T) {
	w := newMigratingWorld(t)
	w.want.Migration = nil
	w.persisted = model.PersistedState{}

	w.awaitReason(t, api.ReasonMigrationFailing)
	w.runFor(30)
	if !w.serving.isStandby || w.pods[0].sourceDigest != "" {
		t.Errorf("standby = %t, source = %q; want a canceled migration", w.serving.isStandby, w.pods[0].sourceDigest)
	}
}
