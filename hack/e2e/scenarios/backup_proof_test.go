package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/node/backup/format"
)

// damagedDelta overwrites a delta from before the newest backup. A verified backup must find it, and from then on
// nothing may offer its period.
func (s *suite) damagedDelta(t *testing.T) {
	s.objectStore(t)
	c := s.inNamespace(t, "damaged-delta", name)
	c.runDocs(t, docCredentials)
	c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name,
		"{replicas: 1, backup: {archive: {interval: 1s}, target: "+s3Target+"}}"))
	c.awaitReady(t, 1)
	p, ctx := c.plugin(t), t.Context()

	c.putArchived(t, "before")
	c.putArchived(t, "lost")
	lost := c.newestDeltaWithChanges(t)
	c.putArchived(t, "after")
	p.expect(t, p.command(ctx, "backup", "--name=newest"), 0)
	c.putArchived(t, "later")
	p.expect(t, p.command(ctx, "list-backups"), 0, `unchecked: no verified backup`)
	out := c.runDocs(t, docVerify)
	for _, want := range []string{"\nproven: revisions", "\nthe test took "} {
		if !strings.Contains(out, want) {
			t.Errorf("kubectl raft verify prints:\n%s\nwant %q", out, want)
		}
	}

	if err := os.WriteFile(lost.Path, make([]byte, lost.Bytes), 0o600); err != nil {
		t.Fatal(err)
	}
	p.expect(t, p.command(ctx, "backup", "--name=verified", "--verify"), 2, `is complete`, `cannot be restored`)
	if status := c.finishedBackup(t, "verified"); !meta.IsStatusConditionTrue(status.Conditions, api.ArchiveUnproven) {
		t.Errorf("the RaftBackup has the status %+v, want the condition %s", status, api.ArchiveUnproven)
	}
	p.expect(t, p.command(ctx, "check"), 2, `runbook: `+api.ArchiveUnproven)
	p.expect(t, p.command(ctx, "list-backups"), 2, `^ +gap: `, `^ +proven: revisions`)
	p.expect(t, p.command(ctx, "verify"), 1, `^problem: `)

	c.awaitCondition(t, api.ArchiveUnproven, api.ArchiveUnproven, "cannot be restored")
	c.awaitState(t, "the status offers and proves only later times", func(live *api.RaftCluster) error {
		newest := c.finishedBackup(t, "newest").StartTime
		a := live.Status.Archive
		if a.EarliestRestorableTime == nil || a.ProvenFromTime == nil || a.EarliestRestorableTime.Before(newest) {
			return fmt.Errorf("status.archive is %+v, want it to begin after %s", a, newest.Format(time.RFC3339))
		}
		return nil
	})
	if out := c.runDocs(t, docProven); strings.Count(out, "Z") != 3 {
		t.Errorf("the documented command prints %q, want three times", out)
	}
}

// newestDeltaWithChanges returns the cluster's newest delta that has events. Its path is the S3 server's file.
func (c cluster) newestDeltaWithChanges(t *testing.T) (newest format.Delta) {
	t.Helper()
	volume := c.kubectl(t, "get", "pvc", "-n", s3Namespace, "data-s3-0", "-o", "jsonpath={.spec.volumeName}")
	dir := c.kubectl(t, "get", "pv", volume, "-o", "jsonpath={.spec.local.path}")
	files, err := filepath.Glob(filepath.Join(dir, "backups", c.namespace, c.name, "*", format.ArchiveDir, "*"))

	for _, file := range files {
		d, err := format.ParseDeltaName("", filepath.Base(file))
		if err == nil && d.Start != d.End && d.End.Revision > newest.End.Revision {
			newest = d
			newest.Path = file
		}
	}
	if newest.Path == "" {
		t.Fatalf("the archive has the files %q (%v), want a delta with changes", files, err)
	}
	return newest
}
