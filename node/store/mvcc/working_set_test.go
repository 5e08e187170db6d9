package mvcc

import "testing"

// TestWorkingSetLeavesOutHistory: 1,000 live keys take 1 MB, however many of their versions are stored.
func TestWorkingSetLeavesOutHistory(t *testing.T) {
	const keys, versionBytes = 1000, 1000
	for name, c := range map[string]struct {
		versions          int64
		revision, dropped Revision
	}{
		"one transaction": {versions: keys, revision: 2},
		"30 puts of each": {versions: 30 * keys, revision: 30 * keys},
		"during GC":       {versions: 11 * keys, revision: 30 * keys, dropped: 20 * keys},
		"after GC":        {versions: keys, revision: 30 * keys, dropped: 30*keys + 1},
	} {
		s := Snapshot{index: &segmentTree{live: keys}}
		s.state.Revision = c.revision
		s.state.UsedBytes = c.versions * versionBytes
		s.state.dropped.revision = c.dropped

		if got := s.workingSetBytes(); got < keys*versionBytes || got > 2*keys*versionBytes {
			t.Errorf("%s: the working set is estimated at %d bytes", name, got)
		}
	}
}
