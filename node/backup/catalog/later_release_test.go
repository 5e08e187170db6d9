package catalog

import (
	"path"
	"testing"

	"raftsman.dev/node/backup/format"
)

// These tests use the fixture from fixture_test.go. addBackup(name, schedule, revision, age) stores a backup, and
// addDelta(first, last, marks...) stores a delta.
//
// wantRoutes maps each restore request to a part of the expected error, or to the expected route. For example, "c1-2:
// a+3=30" means branch 2 of cluster c1, backup a, and 3 deltas to reach revision 30.

// laterVersion is a cluster version that this program does not support, and runLater is the advice in the resulting
// error.
const (
	laterVersion = 0x09_01
	runLater     = "run Raftsman 9.1"
)

// upgraded returns a writer for the same branch that uses the format of a later release.
func (f fixture) upgraded() fixture {
	f.version = laterVersion
	return f
}

// States before the deltas of a later release can be restored, but are not mistaken for the newest state.
func TestLaterReleaseDeltasBlockOnlyNewerStates(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "", 10, day)
	f.addDelta(11, 20)
	f.upgraded().addDelta(21, 30)

	f.wantRoutes(map[Point]string{
		{}:                           runLater,
		{Revision: 25}:               runLater,
		{Revision: 15}:               "a+1=15",
		{Branch: testCluster + "-1"}: "a+1=20",
	})

	findings, _ := f.check(0)
	wantContains(t, findings.Warnings, runLater)
	if len(findings.Problems) > 0 {
		t.Errorf("Problems = %q, want only a warning", findings.Problems)
	}
}

// Pruning deletes nothing from a cluster that has objects from a later release, because those objects may depend on any
// older object, and may store data under any name.
func TestPruneSkipsAClusterWithALaterRelease(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "own", 10, 30*day)
	f.upgraded().addBackup("b", "own", 20, 20*day)
	f.put(path.Join(testCluster, format.DataDir, "part.1"), nil, 20*day)

	_, err := f.Prune(t.Context(), f.addBackup("c", "own", 30, 10*day), Keep{Count: 1})
	wantContains(t, err, runLater)

	// A cluster that has returned to this release through a restore is pruned and restored as usual.
	next := f.recreatedAs(otherCluster)
	next.now = f.now.Add(100 * day)
	next.sameClocks = true
	next.addBackup("x", "own", 100, day)
	pruned, err := next.Prune(t.Context(), next.addBackup("y", "own", 110, 0), Keep{Count: 1})
	must(t, err)
	if !pruned.HasProblems() {
		t.Error("HasProblems = false, want true, because the old cluster cannot be pruned")
	}
	wantContains(t, pruned.Describe(next.Repository, nil), "kept the replaced cluster "+testCluster)
	next.wantBackups("y")
	next.wantRoutes(map[Point]string{{}: "y+0=110"})

	// Its pruning has left the old cluster's manifests and data untouched.
	wantContains(t, f.names(format.ManifestDir), "a b c")
	wantContains(t, f.names(format.DataDir), "a b c part")
}
