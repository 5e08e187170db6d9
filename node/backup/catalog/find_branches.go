package catalog

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"raftsman.dev/node/backup/format"
)

// This file sorts a cluster's backups and deltas into branches. Every object carries the branch number that its writer
// chose, but the number is not enough. A branch inherits objects from earlier branches, and two running copies of a
// cluster may write different histories under the same number.
//
// A position is a revision together with a digest of the history up to it, so equal positions imply equal histories.
// Each branch is built by walking backwards from its newest object, and accepting the objects whose end position lies
// on the history found so far. For example, for branch 2 and deltas with these revisions:
//
//	object   branch number  result
//	[21-25]  2              accepted: it is the newest object of branch 2
//	[21-22]  1              skipped: [21-25] has a different digest at revision 22
//	[11-20]  1              inherited: it ends at the position where [21-25] starts

// Building a branch takes a pass over all objects, so forged objects must not be able to add unlimited branches. A
// catalog contains only the MaxBranches highest branch numbers, and at most maxHistoriesPerNumber histories for each
// number.
const (
	MaxBranches           = 256
	maxHistoriesPerNumber = 8
)

// object is a backup or a delta. Exactly one of the pointers is set.
type object struct {
	backup *format.Manifest
	delta  *format.Delta
	branch int
	end    format.Position
}

// branchFinder sorts the objects of one cluster into branches.
type branchFinder struct {
	repository Repository
	cluster    string
	// objects is sorted by end revision, highest first.
	objects []object
	// last caches the most recently downloaded delta, because several objects often end inside the same delta.
	last format.FetchedDelta
	// accepted is walkBack's buffer, which all branches reuse.
	accepted []object
}

// findBranches returns the cluster's branches, sorted by number.
func (r Repository) findBranches(
	ctx context.Context, cluster string, backups []format.Manifest, deltas []format.Delta,
) ([]*Branch, error) {
	f := branchFinder{repository: r, cluster: cluster}
	for i, d := range deltas {
		f.objects = append(f.objects, object{delta: &deltas[i], branch: d.Branch, end: d.End})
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
	for _, number := range numbers[max(len(numbers)-MaxBranches, 0):] {
		branches, err := f.split(ctx, number, byNumber[number])
		if err != nil {
			return nil, err
		}
		all = append(all, branches...)
	}
	return all, nil
}

// split returns a Branch for each history among unplaced, the objects with the given branch number. Normally there is
// one history. There are more if several copies of the cluster wrote under this number at the same time. Each round
// builds one Branch from the newest remaining object, and leaves the conflicting objects for the next round.
func (f *branchFinder) split(ctx context.Context, number int, unplaced []object) ([]*Branch, error) {
	var branches []*Branch
	id := format.BranchID(f.cluster, number)
	for len(unplaced) > 0 && len(branches) < maxHistoriesPerNumber {
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		b := &Branch{ID: id, Cluster: f.cluster, Number: number}
		conflicting, err := f.walkBack(ctx, b, unplaced)
		if err != nil {
			return nil, err
		}
		branches = append(branches, b)

		unplaced = conflicting
		// The next branch has the same number, so its ID gets a suffix: the digest of the oldest remaining object.
		// Unlike the newest object, that one stays the same while the history grows.
		if len(conflicting) > 0 {
			id = fmt.Sprintf("%s.%.8s", format.BranchID(f.cluster, number), conflicting[len(conflicting)-1].end.Digest)
		}
	}

	return branches, nil
}

// walkBack fills b with the history that ends at own[0]. own holds the unplaced objects with b's number, highest
// revision first. walkBack returns the objects in own that belong to a different history.
//
// It compares the end of each candidate with the history that it has accepted so far:
//
//	at the candidate's end revision   candidate in own   other candidate
//	the history has the same digest   accepted           accepted (inherited)
//	the history has another digest    conflicting        skipped
//	the history is unknown            accepted           skipped
//
// The history is unknown before the first object is accepted, and across a gap in the archive. The branch number is
// then the only evidence.
func (f *branchFinder) walkBack(ctx context.Context, b *Branch, own []object) (conflicting []object, err error) {
	var h history
	f.accepted = f.accepted[:0]
	for o := range f.candidates(b.Number, own) {
		position, known, err := f.positionIn(ctx, &h, o.end.Revision)
		if err != nil {
			return nil, err
		}

		endsOnHistory := known && position == o.end
		switch {
		case endsOnHistory, !known && o.own:
			h.add(o.object)
			f.accepted = append(f.accepted, o.object)
		case o.own:
			conflicting = append(conflicting, o.object)
		}
	}

	b.fill(f.accepted)
	return conflicting, nil
}

// candidate is an object that may belong to the branch under construction.
type candidate struct {
	object
	own bool
}

// candidates yields the objects in own, plus the objects that the branch may have inherited, highest revision first. At
// the same revision, the objects in own come first. A branch can inherit from a lower number, and from the common past
// of another history with the same number.
func (f *branchFinder) candidates(number int, own []object) iter.Seq[candidate] {
	return func(yield func(candidate) bool) {
		// own and f.objects have the same order, so one pass can merge them. ahead holds the objects in own that were
		// not yielded yet, and unseen those that the pass has not reached yet.
		ahead, unseen := own, own
		for _, o := range f.objects {
			for len(ahead) > 0 && ahead[0].end.Revision >= o.end.Revision {
				if !yield(candidate{object: ahead[0], own: true}) {
					return
				}
				ahead = ahead[1:]
			}

			switch {
			case len(unseen) > 0 && o == unseen[0]:
				unseen = unseen[1:]
			case o.branch <= number:
				if !yield(candidate{object: o}) {
					return
				}
			}
		}
	}
}

// fill completes b from its own and inherited objects.
func (b *Branch) fill(objects []object) {
	backups := 0
	for _, o := range objects {
		if o.backup != nil {
			backups++
		}
	}

	// These copies take most of a catalog's memory, so they are allocated once.
	b.Backups = slices.Grow(b.Backups, backups)
	b.Deltas = slices.Grow(b.Deltas, len(objects)-backups)
	for _, o := range objects {
		if o.backup != nil {
			b.Backups = append(b.Backups, *o.backup)
		} else {
			b.Deltas = append(b.Deltas, *o.delta)
		}
	}

	slices.SortFunc(b.Deltas, format.CompareDeltas)
	slices.SortFunc(b.Backups, CompareBackups)
	b.End = b.findEnd()
	b.summary = b.summarize()
}

// CompareBackups orders backups by the state that they contain, oldest first.
func CompareBackups(a, b format.Manifest) int {
	return cmp.Or(
		cmp.Compare(a.Revision, b.Revision),
		cmp.Compare(a.AuthVersion, b.AuthVersion),
		cmp.Compare(a.Branch, b.Branch),
		a.Stored.Compare(b.Stored),
		strings.Compare(a.Name, b.Name),
	)
}

// history holds the known part of a history during the backward walk.
type history struct {
	// end is the end position of the most recently accepted object.
	end format.Position
	// open holds the accepted deltas that the walk has not passed yet. For example, after [11-20] was accepted, it
	// stays open until the walk asks for a revision below the delta's start. It provides the position at revision 15.
	open []format.Delta
}

func (h *history) add(o object) {
	h.end = o.end
	if o.delta != nil && o.delta.Start != o.delta.End {
		h.open = append(h.open, *o.delta)
	}
}

// positionIn returns the position of h at the given revision. known is false if no readable object covers the revision.
// It downloads a delta if the revision lies inside that delta. It also drops the deltas that start after the revision
// from h.open, so callers must request revisions in descending order.
func (f *branchFinder) positionIn(
	ctx context.Context, h *history, revision int64,
) (_ format.Position, known bool, _ error) {
	if h.end.Revision == revision {
		return h.end, true, nil
	}

	h.open = slices.DeleteFunc(h.open, func(d format.Delta) bool { return d.Start.Revision > revision })
	for _, d := range h.open {
		if d.Start.Revision == revision {
			return d.Start, true, nil
		}
	}

	// The revision lies strictly inside the remaining deltas. Read its position from the first one that is readable.
	for _, d := range h.open {
		if f.last.Path != d.Path {
			fetched, err := f.repository.Fetch(ctx, d)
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
