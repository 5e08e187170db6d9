package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Window is the effect of one operation on clients.
type Window struct {
	Gap    Gap // longest time without an acknowledged write that overlaps the window
	GaveUp int // client operations that failed despite retries
	// Discarded is the number of longer gaps and failed operations that do not count, because the machine stalled at
	// the same time.
	Discarded int
}

// Window evaluates the period from from to to in a run that lasted until end. stalls are the periods in which the
// machine stalled. Gaps that overlap them do not count, because the store did not cause them. Start and end of the run
// count as acknowledgements, so that a store that stops responding has a gap too.
func (h History) Window(from, to, end time.Duration, stalls []Gap) Window {
	var w Window
	var spoilt []Gap
	last := time.Duration(0)
	for _, at := range append(h.acks(), end) {
		gap := Gap{last, at}
		last = at
		switch {
		case !gap.touches(Gap{from, to}):
		case gap.stalled(stalls):
			spoilt = append(spoilt, gap)
		case gap.Length() > w.Gap.Length():
			w.Gap = gap
		}
	}

	for _, gap := range spoilt {
		if gap.Length() > w.Gap.Length() {
			w.Discarded++
		}
	}

	for _, o := range h {
		life := Gap{o.Began(), o.End}
		switch {
		case !o.GaveUp || !life.touches(Gap{from, to}):
		case life.stalled(stalls):
			w.Discarded++
		default:
			w.GaveUp++
		}
	}

	return w
}

// Began returns the start of the first attempt.
func (o Operation) Began() time.Duration {
	if o.GaveUp && o.First < o.Start {
		return o.First
	}
	return o.Start
}

func (g Gap) touches(o Gap) bool { return g.From < o.To && o.From < g.To }

func (g Gap) stalled(stalls []Gap) bool { return slices.ContainsFunc(stalls, g.touches) }

// ClientErrors returns the errors that clients received during a gap, with their number, the most frequent first.
func (h History) ClientErrors(g Gap) string {
	count := map[string]int{}
	for _, o := range h {
		if o.Error != "" && g.touches(Gap{o.Start, o.End}) {
			count[o.Error]++
		}
	}

	often := slices.SortedFunc(maps.Keys(count), func(a, b string) int {
		return cmp.Or(cmp.Compare(count[b], count[a]), cmp.Compare(a, b))
	})
	for i, text := range often {
		often[i] = fmt.Sprintf("%d times %q", count[text], text)
	}
	return strings.Join(often, ", ")
}
