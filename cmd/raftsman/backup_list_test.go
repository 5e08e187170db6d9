package main

import (
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
)

// The list names the period between two restorable ranges, unless the branch has no archive.
func TestListShowsGaps(t *testing.T) {
	backup := func(revision, second int64) format.Manifest {
		m := format.Manifest{Started: time.Unix(second, 0)}
		m.Revision = revision
		return m
	}
	delta := format.Delta{Start: format.Position{Revision: 10}, End: format.Position{Revision: 20}, Until: 120}
	const gap = "gap: the states after 1970-01-01T00:02:00Z and before 1970-01-01T00:05:00Z cannot be restored"

	for _, deltas := range [][]format.Delta{{delta}, nil} {
		b := &catalog.Branch{Backups: []format.Manifest{backup(10, 60), backup(40, 300)}, Deltas: deltas}
		var out strings.Builder
		printBranch(&out, b, nil, check.Findings{})

		if got, want := strings.Count(out.String(), "gap"), len(deltas); got != want {
			t.Errorf("with %d deltas, the list has %d gaps, want %d:\n%s", len(deltas), got, want, &out)
		}
		if deltas != nil && !strings.Contains(out.String(), gap) {
			t.Errorf("the list is:\n%s\nwant it to contain %q", &out, gap)
		}
	}
}
