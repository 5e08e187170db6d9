package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/cmd/internal/output"
)

// This file lists the recent changes of the selected keys, so that the user can find the revision to revert to.

// searchedRevisions is how many revisions are searched by default. The search is limited because a watch transfers all
// values, and the history may span years.
const searchedRevisions = 100_000

// list prints the latest and the largest changes.
func (r *run) list(ctx context.Context) error {
	s, out := r.target, r.out
	now := s.at(0, "")
	ranges, err := r.selectedRanges(ctx, now)
	if err != nil {
		return err
	}
	keys, err := now.count(ctx, ranges)
	if err != nil {
		return err
	}

	// earlier completes the message about the revisions before first.
	earlier := "were not searched. To include them, run:\n  " + r.hints.base + " --since-revision 1"
	h := history{limit: r.limit}
	restart := func() {
		earlier = "are compacted. To undo them, " + r.hints.ifCompacted
		h = history{limit: r.limit}
	}

	around, isSelected := r.selection.filter()
	first := cmp.Or(r.since, max(s.revision-searchedRevisions+1, 1))
	first, err = s.eachEvent(ctx, around, first, restart, func(e *mvccpb.Event) {
		if isSelected(e.Kv.Key) {
			h.add(e)
		}
		out.progressf("read the history up to revision %d of %d", e.Kv.ModRevision, s.revision)
	})
	if err != nil {
		return err
	}
	h.finish()

	fmt.Fprintf(out, "%s is at revision %d, and has %s %v.\n",
		s.name, s.revision, output.Count(keys, "key"), &r.selection)
	if first > 1 {
		fmt.Fprintf(out, "Changes up to revision %d %s\n", first-1, earlier)
	}
	if len(h.latest) == 0 {
		fmt.Fprintln(out, "No changes were found in the history that was read.")
		return nil
	}
	return r.printHistory(ctx, &h)
}

func (r *run) printHistory(ctx context.Context, h *history) error {
	// Ask in the order of h.latest, because ascending revisions take the fewest lookups.
	var revisions []int64
	for _, changes := range [][]change{h.latest, h.largest} {
		for _, c := range changes {
			revisions = append(revisions, c.revision)
		}
	}
	written, timesErr := r.target.timesOf(ctx, revisions...)
	if timesErr != nil && !errors.Is(timesErr, errNoTimes) {
		return timesErr
	}

	table := changeTable{out: r.out, times: formatTimes(written)}
	fmt.Fprintln(r.out, "The latest changes:")
	for i, c := range slices.Backward(h.latest) {
		table.print(i, c)
	}
	if len(h.largest) > 0 {
		fmt.Fprintln(r.out, "The largest changes before them:")
	}
	for i, c := range h.largest {
		table.print(len(h.latest)+i, c)
	}

	if timesErr != nil {
		fmt.Fprintf(r.out, "Note: %v.\n", timesErr)
	}
	if table.hasRuns && !r.selection.namespace.isSet() {
		fmt.Fprintln(r.out, "A mistake may begin before its first deletion. For a deleted Kubernetes namespace, "+
			"--kubernetes-namespace finds that revision.")
	}
	fmt.Fprintf(r.out, "To undo a change and all later changes, set --to-revision to its revision minus 1:\n"+
		"  %s --to-revision REVISION\n", r.hints.base)
	if timesErr == nil {
		fmt.Fprintln(r.out,
			"Alternatively, set --to-time to its time, which also undoes earlier changes in that second.")
	}
	return nil
}

// formatTimes returns the times as a column of equal width. It formats each distinct time only once.
func formatTimes(written []writeTime) []string {
	texts := map[writeTime]string{}
	width := 0
	for _, t := range written {
		if texts[t] == "" {
			texts[t] = t.String()
			width = max(width, len(texts[t]))
		}
	}
	for t, text := range texts {
		texts[t] = fmt.Sprintf("%-*s  ", width, text)
	}

	column := make([]string, len(written))
	for i, t := range written {
		column[i] = texts[t]
	}
	return column
}

// changeTable prints changes with the time of their first revision.
type changeTable struct {
	out *printer
	// times holds the time column for each change, or is empty if the cluster records no times.
	times   []string
	hasRuns bool
}

func (t *changeTable) print(i int, c change) {
	column := ""
	if len(t.times) > 0 {
		column = t.times[i]
	}
	fmt.Fprintf(t.out, "  %s%s\n", column, c.String())
	if c.prelude == nil {
		return
	}

	t.hasRuns = true
	for _, before := range c.prelude.changes {
		suffix := ""
		if c.prelude.isDeleted[string(before.firstKey)] {
			suffix = ", which was deleted later"
		}
		fmt.Fprintf(t.out, "  %*s  before that, %v%s\n", len(column), "", before, suffix)
	}
}
