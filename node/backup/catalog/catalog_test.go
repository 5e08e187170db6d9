package catalog_test

import (
	"os"
	"testing"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/nodetest/catalogtest"
)

// A partial catalog keeps a limited number of the deltas before the newest backup, and all later deltas. It has the
// same end as the full catalog.
func TestPartialCatalogOmitsOldDeltas(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("old", "", 3, day)
	f.AddBackup("new", "", 25, 0)
	for revision := int64(2); revision <= 30; revision++ {
		f.AddDelta(revision, revision, catalogtest.MarkAt(revision, revision))
	}

	// Keep 4 earlier deltas (revisions 21 to 24). The deltas 25 to 30 do not precede the backup.
	c, err := PartialCatalog(f.Repository, t.Context(), testCluster, 4)
	must(t, err)
	b := c.Branches[0]
	if got := len(b.Deltas); got != 10 {
		t.Fatalf("the catalog has %d deltas, want 10", got)
	}
	if got := b.Deltas[0].End.Revision; got != 21 {
		t.Errorf("the first delta ends at revision %d, want 21", got)
	}
	if want := f.List().Branches[0].End; !b.End.Equal(want) {
		t.Errorf("End = %+v, want %+v", b.End, want)
	}
	if got := b.Replay().Deltas; got != 6 {
		t.Errorf("Replay().Deltas = %d, want 6", got)
	}
}

// The replay starts at the newest intact backup. Revisions that two leaders both uploaded are counted once.
func TestReplayCountsOverlappingDeltasOnce(t *testing.T) {
	f := catalogtest.New(t)
	f.AddDelta(2, 10)
	f.AddBackup("intact", "", 10, day)
	f.AddDelta(11, 20)
	f.AddDelta(11, 20, catalogtest.MarkAt(20, 20))
	must(t, os.Remove(f.File(f.AddBackup("lost", "", 20, 0).DataPath())))
	f.AddDelta(21, 30)

	got := f.List().Branches[0].Replay()
	if got.Base.Name != "intact" {
		t.Errorf("Base.Name = %q, want %q", got.Base.Name, "intact")
	}
	if want := int64(f.Draft(11, 30).EventBytes()); got.Bytes != want {
		t.Errorf("Bytes = %d, want %d", got.Bytes, want)
	}
}
