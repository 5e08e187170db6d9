package catalog

import (
	"cmp"
	"fmt"
	"slices"

	"raftsman.dev/node/backup/format"
)

// CheckInvariants verifies a result of FindRoute against the invariants in the package documentation, and returns the
// first violation.
func (way *Route) CheckInvariants() error {
	return cmp.Or(way.checkPoint(), way.Branch.checkOneHistory(), way.checkBases())
}

// checkPoint verifies that the route leads to exactly the requested state. For the newest state, it also verifies that
// no other branch replaces the route's branch.
func (way *Route) checkPoint() error {
	p := way.point
	b := way.Branch
	switch {
	case !way.catalog.isInLineageOf(p.Cluster),
		p.Branch != "" && p.Branch != b.ID,
		p.Revision != 0 && p.Revision != way.Revision,
		p.isNewest() && way.Revision != b.End.Revision:
		return fmt.Errorf("revision %d of branch %s is not the requested point %+v", way.Revision, b.ID, p)
	case !p.isNewest() || p.Branch != "":
		return nil
	}

	for _, c := range way.all {
		if later := replacementOf(b, c.Branches); later != nil && c.isInLineageOf(p.Cluster) {
			return fmt.Errorf("branch %s is taken for the newest one, but branch %s replaces it", b.ID, later.ID)
		}
	}
	return nil
}

// checkOneHistory verifies that the branch's backups and deltas agree on the digest wherever they meet.
func (b *Branch) checkOneHistory() error {
	var ends []format.Position
	for _, m := range b.Backups {
		ends = append(ends, m.Position)
	}
	starts := map[int64][]format.Digest{}
	for _, s := range b.Deltas {
		ends = append(ends, s.End)
		if s.Start.Revision < s.End.Revision {
			starts[s.Start.Revision] = append(starts[s.Start.Revision], s.Start.Digest)
		}
	}

	digests := map[int64]format.Digest{}
	for _, end := range ends {
		if other, seen := digests[end.Revision]; seen && other != end.Digest {
			return fmt.Errorf("branch %s has two states at revision %d", b.ID, end.Revision)
		}
		digests[end.Revision] = end.Digest

		if next := starts[end.Revision]; len(next) > 0 && !slices.Contains(next, end.Digest) {
			return fmt.Errorf("branch %s continues another history after revision %d", b.ID, end.Revision)
		}
	}
	return nil
}

// checkBases verifies that the route's bases are exactly the backups from which the deltas lead to the target revision
// without a gap. It walks backwards from the target, so that it shares no code with findBases, which walks forwards.
func (way *Route) checkBases() error {
	earliest := way.Revision
	for _, s := range slices.Backward(way.Branch.Deltas) {
		if s.Covers(earliest) {
			earliest = s.Start.Revision
		}
	}

	var got, want []string
	for _, m := range way.Bases {
		got = append(got, m.Name)
	}
	for _, m := range slices.Backward(way.Branch.Backups) {
		admitted := way.point.Backup == "" || way.point.Backup == m.Name
		if admitted && earliest <= m.Revision && m.Revision <= way.Revision {
			want = append(want, m.Name)
		}
	}

	if len(got) == 0 || !slices.Equal(got, want) {
		return fmt.Errorf("the bases are %q, but the backups %q lead to revision %d", got, want, way.Revision)
	}
	return nil
}
