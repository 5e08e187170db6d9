package prune_test

import (
	"strings"
	"testing"

	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// DeleteBackup removes a backup by name, even if it is damaged. It rejects unknown and ambiguous names, and never
// deletes the last intact backup.
func TestDeleteByName(t *testing.T) {
	// AddBackup takes a name, a schedule, a revision and an age. The name "a-b" checks that deleting "a" does not match
	// by prefix. A second cluster also has a backup "a".
	f := catalogtest.New(t)
	f.AddBackup("a", "", 10, 3*day)
	f.AddBackup("a-b", "", 20, 2*day)
	f.AddBackup("damaged", "", 30, day)
	f.Put(format.ManifestPath(testCluster, "damaged"), []byte("{"), day)
	f.Unrelated(otherCluster).AddBackup("a", "", 10, day)

	for _, step := range []struct{ cluster, name, wantError string }{
		{name: "none", wantError: "has no backup none: run `raftsman backup list --from " + f.Store.String()},
		{name: "a", wantError: "set the cluster ID"},
		{cluster: testCluster, name: "a"},
		{name: "damaged"},
		{name: "a-b", wantError: "no other intact backup"},
	} {
		_, err := prune.DeleteBackup(t.Context(), f.Repository, step.cluster, step.name)
		switch {
		case step.wantError == "" && err != nil:
			t.Errorf("Delete(%q, %q): error = %v, want nil", step.cluster, step.name, err)
		case step.wantError != "" && (err == nil || !strings.Contains(err.Error(), step.wantError)):
			t.Errorf("Delete(%q, %q): error = %v, want %q", step.cluster, step.name, err, step.wantError)
		}
	}

	// Only "a-b" remains in the first cluster, and the deletions have left no partial backups behind.
	findings, b := f.Check(check.ReadEverything)
	if len(findings.Problems)+len(findings.Warnings) > 0 {
		t.Errorf("findings after the deletions = %+v, want no problems or warnings", findings)
	}
	if len(b.Backups) != 1 {
		t.Errorf("%d backups remain, want 1", len(b.Backups))
	}
}
