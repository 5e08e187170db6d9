package catalog_test

import (
	"path"
	"testing"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// laterVersion is a cluster version that this program does not support, and runLater is the advice in the resulting
// error.
const (
	laterVersion = 0x09_01
	runLater     = "run Raftsman 9.1"
)

// upgraded returns a writer for the same branch that uses the format of a later release.
func upgraded(f fixture) fixture {
	f.Version = laterVersion
	return f
}

// States before the deltas of a later release can be restored, but are not mistaken for the newest state.
func TestLaterReleaseDeltasBlockOnlyNewerStates(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "", 10, day)
	f.AddDelta(11, 20)
	upgraded(f).AddDelta(21, 30)

	f.WantRoutes(map[Point]string{
		{}:                           runLater,
		{Revision: 25}:               runLater,
		{Revision: 15}:               "a+1=15",
		{Branch: testCluster + "-1"}: "a+1=20",
	})

	findings, _ := f.Check(0)
	catalogtest.WantContains(t, findings.Warnings, runLater)
	if len(findings.Problems) > 0 {
		t.Errorf("Problems = %q, want only a warning", findings.Problems)
	}
}

// Pruning deletes nothing from a cluster that has objects from a later release, because those objects may depend on any
// older object, and may store data under any name.
func TestPruneSkipsAClusterWithALaterRelease(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "own", 10, 30*day)
	upgraded(f).AddBackup("b", "own", 20, 20*day)
	f.Put(path.Join(testCluster, format.DataDir, "part.1"), nil, 20*day)

	_, err := prune.Apply(t.Context(), f.Repository, f.AddBackup("c", "own", 30, 10*day), prune.Keep{Count: 1})
	catalogtest.WantContains(t, err, runLater)

	// A cluster that has returned to this release through a restore is pruned and restored as usual.
	next := f.RecreatedAs(otherCluster)
	next.Began = f.Began.Add(100 * day)
	next.SameClocks = true
	next.AddBackup("x", "own", 100, day)
	pruned, err := prune.Apply(t.Context(), next.Repository, next.AddBackup("y", "own", 110, 0), prune.Keep{Count: 1})
	must(t, err)
	if !pruned.HasProblems() {
		t.Error("HasProblems = false, want true, because the old cluster cannot be pruned")
	}
	catalogtest.WantContains(t, pruned.Describe(next.Repository, nil), "kept the replaced cluster "+testCluster)
	next.WantBackups("y")
	next.WantRoutes(map[Point]string{{}: "y+0=110"})

	// Its pruning has left the old cluster's manifests and data untouched.
	catalogtest.WantContains(t, f.Names(format.ManifestDir), "a b c")
	catalogtest.WantContains(t, f.Names(format.DataDir), "a b c part")
}
