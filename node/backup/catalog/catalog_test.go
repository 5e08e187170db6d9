package catalog

import "testing"

// TestCatalogOfAWriter: it has a bounded number of the segments before the newest backup, all later ones, and the same
// end.
func TestCatalogOfAWriter(t *testing.T) {
	f := newFixture(t)
	f.add("old", "", 3, day)
	f.add("new", "", 25, 0)
	for revision := int64(2); revision <= 30; revision++ {
		f.segment(revision, revision, at(revision, revision))
	}

	c, err := f.Repository.catalog(t.Context(), testCluster, 4)
	must(t, err)
	b := c.Branches[0]
	if len(b.Segments) != 10 || b.Segments[0].End.Revision != 21 || !b.End.Equal(f.catalog().Branches[0].End) {
		t.Errorf("%d segments, of %v", len(b.Segments), b)
	}
	if count := b.SegmentsAfterBackups(); count != 6 {
		t.Errorf("%d segments follow the backup", count)
	}
}
