package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"raftsman.dev/node/backup/format"
)

// Each branch takes a pass over all objects, so forged ones must not add any number. A catalog has the branches with
// the highest maxBranches numbers, and maxRivals histories of each.
const (
	maxBranches = 256
	maxRivals   = 8
)

// object is a backup or a delta. Exactly one of the pointers is set.
type object struct {
	backup *format.Manifest
	delta  *format.Delta
	branch int
	end    format.Position
}

// branchFinder sorts the objects of a cluster into histories. The number in an object says which branch its writer has
// meant. Only positions show which objects really belong together.
type branchFinder struct {
	repository Repository
	cluster    string
	objects    []object
	// last is the delta that was read last. Several objects often end in the same one.
	last format.FetchedDelta
}

// findBranches returns the branches of a cluster, sorted by number.
func (r Repository) findBranches(
	ctx context.Context, cluster string, backups []format.Manifest, deltas []format.Delta,
) ([]*Branch, error) {
	f := branchFinder{repository: r, cluster: cluster}
	for i, s := range deltas {
		f.objects = append(f.objects, object{delta: &deltas[i], branch: s.Branch, end: s.End})
	}
	for i, m := range backups {
		f.objects = append(f.objects, object{backup: &backups[i], branch: m.Branch, end: m.Position})
	}
	slices.SortStableFunc(f.objects, func(a, b object) int { return cmp.Compare(b.end.Revision, a.end.Revision) })

	byNumber := map[int][]object{}
	for _, o := range f.objects {
		byNumber[o.branch] = append(byNumber[o.branch], o)
	}

	var all []*Branch
	numbers := slices.Sorted(maps.Keys(byNumber))
	for _, number := range numbers[max(len(numbers)-maxBranches, 0):] {
		branches, err := f.split(ctx, number, byNumber[number])
		if err != nil {
			return nil, err
		}
		all = append(all, branches...)
	}
	return all, nil
}

// split returns the histories among the objects with one number. There are several only if copies of a cluster have
// continued the branch at the same time.
func (f *branchFinder) split(ctx context.Context, number int, unplaced []object) ([]*Branch, error) {
	var branches []*Branch
	id := format.BranchID(f.cluster, number)
	for len(unplaced) > 0 && len(branches) < maxRivals {
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		b := &Branch{ID: id, Cluster: f.cluster, Number: number}
		rivals, err := f.walkBack(ctx, b, unplaced)
		if err != nil {
			return nil, err
		}
		branches = append(branches, b)

		unplaced = rivals
		if len(rivals) > 0 {
			id = fmt.Sprintf("%s.%.8s", format.BranchID(f.cluster, number), rivals[len(rivals)-1].end.Digest)
		}
	}

	return branches, nil
}

// walkBack fills a branch with the history that ends with the first of its own objects. It returns the ones that
// belong to another history.
//
// Across a gap positions cannot be compared. An own object is then taken to be part of the history, and others are not.
func (f *branchFinder) walkBack(ctx context.Context, b *Branch, own []object) (rivals []object, err error) {
	var h history
	for _, o := range f.candidates(b.Number, own) {
		position, known, err := f.positionIn(ctx, &h, o.end.Revision)
		if err != nil {
			return nil, err
		}

		switch {
		case known && position == o.end, !known && o.own:
			h.add(o.object)
			b.add(o.object)
		case o.own:
			rivals = append(rivals, o.object)
		}
	}

	slices.SortFunc(b.Deltas, format.CompareDeltas)
	slices.SortFunc(b.Backups, compareBackups)
	b.End = b.findEnd()
	return rivals, nil
}

// candidate is an object that may be part of a branch.
type candidate struct {
	object
	own bool
}

// candidates returns the own objects of a branch and those that it may have inherited, from the highest revision down.
func (f *branchFinder) candidates(number int, own []object) []candidate {
	var all []candidate
	for _, o := range own {
		all = append(all, candidate{object: o, own: true})
	}

	// Both are in the same order.
	for _, o := range f.objects {
		switch {
		case len(own) > 0 && o == own[0]:
			own = own[1:]
		case o.branch <= number:
			all = append(all, candidate{object: o})
		}
	}

	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(b.end.Revision, a.end.Revision) })
	return all
}

func (b *Branch) add(o object) {
	if o.backup != nil {
		b.Backups = append(b.Backups, *o.backup)
	} else {
		b.Deltas = append(b.Deltas, *o.delta)
	}
}

// compareBackups orders backups as their states have followed each other.
func compareBackups(a, b format.Manifest) int {
	return cmp.Or(
		cmp.Compare(a.Revision, b.Revision),
		cmp.Compare(a.AuthVersion, b.AuthVersion),
		cmp.Compare(a.Branch, b.Branch),
		a.Stored.Compare(b.Stored),
		strings.Compare(a.Name, b.Name),
	)
}

// history is what is known of a history during a walk from its end to its beginning.
type history struct {
	// end is the end of the object that was added last.
	end format.Position
	// open are the deltas that begin at or before that position.
	open []format.Delta
}

func (h *history) add(o object) {
	h.end = o.end
	if o.delta != nil && o.delta.Start != o.delta.End {
		h.open = append(h.open, *o.delta)
	}
}

// positionIn returns the position of a history at a revision. Revisions must be requested in descending order.
func (f *branchFinder) positionIn(
	ctx context.Context, h *history, revision int64,
) (_ format.Position, known bool, _ error) {
	if h.end.Revision == revision {
		return h.end, true, nil
	}

	h.open = slices.DeleteFunc(h.open, func(s format.Delta) bool { return s.Start.Revision > revision })
	for _, s := range h.open {
		if s.Start.Revision == revision {
			return s.Start, true, nil
		}
	}

	for _, s := range h.open {
		if f.last.Path != s.Path {
			fetched, err := f.repository.fetch(ctx, s)
			if IsLost(err) {
				continue
			}
			if err != nil {
				return format.Position{}, false, err
			}
			f.last = fetched
		}
		return f.last.PositionAt(revision), true, nil
	}
	return format.Position{}, false, nil
}
