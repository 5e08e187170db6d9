package catalog

import (
	"path"
	"testing"

	"raftsman.dev/node/backup/format"
)

// A cluster version that this program does not support, and the remedy in its error.
const (
	laterVersion = 0x09_01
	runLater     = "run Raftsman 9.1"
)

// upgraded returns the writer of the same branch after an upgrade to a later release was finalized.
func (f fixture) upgraded() fixture {
	f.version = laterVersion
	return f
}

// TestDeltasOfALaterRelease: the states before them can be restored, but do not pass for the newest one.
func TestDeltasOfALaterRelease(t *testing.T) {
	f := newFixture(t)
	f.add("a", "", 10, day)
	f.delta(11, 20)
	f.upgraded().delta(21, 30)

	f.wantRoutes(map[Point]string{
		{}:                           runLater,
		{Revision: 25}:               runLater,
		{Revision: 15}:               "a+1=15",
		{Branch: testCluster + "-1"}: "a+1=20",
	})

	findings, _ := f.check(0)
	wantText(t, findings.Warnings, runLater)
	if len(findings.Problems) > 0 {
		t.Errorf("reported as damage: %v", findings.Problems)
	}
}

// TestPruneBesideALaterRelease: its objects may need any older one, and data under any name.
func TestPruneBesideALaterRelease(t *testing.T) {
	f := newFixture(t)
	f.add("a", "own", 10, 30*day)
	f.upgraded().add("b", "own", 20, 20*day)
	f.put(path.Join(testCluster, format.DataDir, "part.1"), nil, 20*day)

	_, err := f.Prune(t.Context(), f.add("c", "own", 30, 10*day), Keep{Count: 1})
	wantText(t, err, runLater)

	// A cluster that has gone back to this release by a restore is pruned and restored as usual.
	next := f.restoredAs(otherCluster)
	next.now = f.now.Add(100 * day)
	next.add("x", "own", 100, day)
	next.prune(next.add("y", "own", 110, 0), 1)
	next.wantBackups("y")
	next.wantRoutes(map[Point]string{{}: "y+0=110"})

	wantText(t, f.names(format.ManifestDir), "a b c")
	wantText(t, f.names(format.DataDir), "a b c part")
}
