package archive

import (
	"slices"
	"testing"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
)

// TestManySmallSegments: their number makes a backup due, although they are too small for that. A new leader, which
// counts from a listing, agrees with the leader that has counted its uploads. Real uploads would take minutes.
func TestManySmallSegments(t *testing.T) {
	const period = maxReplaySegments + 1
	policy := DefaultPolicy()
	branch := catalog.Branch{Backups: []format.Manifest{{}}}
	replay := branch.Replay()

	var backups []int64
	for revision := int64(1); revision <= 3*period; revision++ {
		s := format.Segment{EventBytes: 100}
		s.Start.Revision = revision - 1
		s.End.Revision = revision
		branch.Segments = append(branch.Segments, s)
		replay.Add(s)
		if !policy.isTooLong(replay) {
			continue
		}

		if got := branch.Replay().Segments; got != replay.Segments {
			t.Fatalf("at revision %d a new leader counts %d segments, want %d", revision, got, replay.Segments)
		}
		backups = append(backups, revision)
		branch.Backups = append(branch.Backups, format.Manifest{Position: s.End, Started: format.Second(1)})
		replay = branch.Replay()
	}

	if want := []int64{period, 2 * period, 3 * period}; !slices.Equal(backups, want) {
		t.Errorf("got %d backups, the first at the revisions %v, want %v",
			len(backups), backups[:min(len(backups), len(want))], want)
	}
}
