package plan

import (
	"cmp"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// The incarnations that the two kinds of 0.2.0 members report.
const earlyBuild, releasedBuild = 0, 1

// runOldImage gives the responding members of c the image "old", which is a build of 0.2.0.
func (c *recoveryCase) runOldImage(incarnation uint64) {
	c.want.Image = "old"
	c.seen.Persisted.Image = "old"
	c.seen.Persisted.ClusterVersion = "0.2"
	for i := range c.seen.Pods {
		p := &c.seen.Pods[i]
		p.Image = "old"
		if p.Report != nil {
			p.Report.Incarnation = incarnation
			p.Report.Supports = admin.VersionRange{Lowest: "0.2", Highest: "0.2"}
		}
	}
}

// A recovery or restore in the middle of a rollout normally goes back to the old image. An early build could not open
// the volume on which the new image has run.
func TestNoReturnToEarlyBuild(t *testing.T) {
	for name, test := range map[string]struct {
		old       uint64
		newHasRun bool
		deferred  string
	}{
		"an early build, and the new image has run":     {old: earlyBuild, newHasRun: true},
		"an early build, and the new image has not run": {old: earlyBuild, deferred: "new"},
		"the release, and the new image has run":        {old: releasedBuild, newHasRun: true, deferred: "new"},
	} {
		c := newRecoveryCase()
		c.runOldImage(test.old)
		c.want.Image = "new"
		c.seen.Pods[1] = Pod{Name: "db-1", Image: "new", HasBeenReady: test.newHasRun}

		if got := c.seen.unprovenImage(c.want); got != test.deferred {
			t.Errorf("%s: the deferred image is %q, want %q", name, got, test.deferred)
		}
	}
}

// When a restore is canceled, the Pods that have shown the progress of the rollout are gone.
func TestCanceledRestoreDoesNotReturnToEarlyBuild(t *testing.T) {
	c := newRecoveryCase()
	c.runOldImage(earlyBuild)
	c.want.Image = "new"
	c.seen.Pods[1] = Pod{Name: "db-1", Image: "new", HasBeenReady: true}
	begin := c.seen.withRestartImage(c.want, PatchStatus{})

	c.seen.Pods = nil
	c.seen.Persisted.Image = cmp.Or(begin.Image, c.seen.Persisted.Image)
	c.seen.Persisted.InPlace = &api.RestoreInPlaceStatus{Plan: "plan"}
	c.seen.Persisted.InPlace.Phase = api.PhaseRunning
	c.want.InPlace.Request.Cancel = "plan"
	step, _ := continueRestoreInPlace(c.want, c.seen)

	cancel := step.Action.(PatchStatus)
	c.seen.Persisted.InPlace = cancel.InPlace
	c.seen.Persisted.DeferredImage = cancel.DeferredImage
	if got := c.seen.Image(c.want); got != "new" {
		t.Errorf("the members restart with the image %q, want new", got)
	}
}

func TestEarlyBuildIsNotStoppedForRestoreFromAzure(t *testing.T) {
	azure := api.Location{Azure: &api.AzureLocation{}}
	s3 := api.Location{S3: &api.S3Location{}}
	for name, test := range map[string]struct {
		build uint64
		from  api.Location
		want  api.Phase
	}{
		"an early build and Azure": {build: earlyBuild, from: azure, want: api.PhaseRefused},
		"an early build and S3":    {build: earlyBuild, from: s3, want: api.PhasePlanned},
		"the release and Azure":    {build: releasedBuild, from: azure, want: api.PhasePlanned},
	} {
		c := newRecoveryCase()
		c.runOldImage(test.build)
		c.want.InPlace.Request.ClusterID = "old"
		c.want.InPlace.Restore.Spec.From = &test.from

		if got := requestedRestore(c.want, c.seen); got.Phase != test.want {
			t.Errorf("%s: phase = %s (%s), want %s", name, got.Phase, got.Message, test.want)
		}
	}
}

// An early build never reports the end of the archive. The archive must count as newer, with a remedy that works.
func TestEarlyBuildCannotRuleOutNewerArchive(t *testing.T) {
	c := newRecoveryCase()
	c.runOldImage(earlyBuild)
	c.want.Archive = true
	survivor := c.seen.Pods[0]
	survivor.Report.ArchiveEnd = nil

	archive, mayBeNewer := newerArchive(c.want, survivor)
	if !mayBeNewer || !strings.Contains(archive.remedy, "kubectl raft restore") {
		t.Errorf("mayBeNewer = %t with the remedy %q, want true and the advice to restore", mayBeNewer, archive.remedy)
	}
}
