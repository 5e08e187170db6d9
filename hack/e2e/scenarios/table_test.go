package scenarios

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"raftsman.dev/hack/e2e/lib/load"
)

// kind classifies an operation on a cluster by its permitted effect on clients.
type kind string

const (
	planned kind = "planned" // planned operations: no client operation fails, no write gap above 1 s
	lost    kind = "lost"    // loss of a minority, even with the leader: writes resume within 3 s
	outage  kind = "outage"  // loss of a quorum: no writes until it is restored
)

// maxWriteGap returns the longest permitted write gap, or 0 if there is no limit.
func (k kind) maxWriteGap() time.Duration {
	switch k {
	case planned:
		return time.Second
	case lost:
		return 3 * time.Second
	}
	return 0
}

// span is the duration of one operation, on the clock of the load.
type span struct {
	kind     kind
	what     string
	from, to time.Duration
}

// row is a line of the table: the effect of one operation on clients.
type row struct {
	Scenario, Operation string
	Kind                kind
	Took, Gap           time.Duration
	GaveUp, Discarded   int
}

// checkLimits returns an error if the row exceeds the limits of its kind.
func (r row) checkLimits() error {
	most := r.Kind.maxWriteGap()
	switch {
	case most > 0 && r.Gap > most:
		return fmt.Errorf("%s: no write was acknowledged for %v, the limit is %v", r.Operation, r.Gap, most)
	case r.Kind == planned && r.GaveUp > 0:
		return fmt.Errorf("%s: %d client operations failed despite retries", r.Operation, r.GaveUp)
	}
	return nil
}

// during runs an operation and adds it to the table.
func (r runningLoad) during(k kind, what string, do func()) {
	r.t.Helper()
	x := span{kind: k, what: what, from: r.now()}
	do()
	x.to = r.now()
	*r.spans = append(*r.spans, x)
}

// now returns the time on the clock of the load.
func (r runningLoad) now() time.Duration {
	r.t.Helper()
	stats, err := r.stats(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	return stats.Now
}

// rows adds a row for every operation during a load and judges it. A load without operations gets a single row.
func (r runningLoad) rows(result load.Result) {
	r.t.Helper()
	spans := *r.spans
	if len(spans) == 0 {
		spans = []span{{kind: outage, what: "whole run", to: result.Length}}
	}

	for _, x := range spans {
		w := result.History.Window(x.from, x.to, result.Length, result.Stalls)
		line := row{
			Scenario:  r.s.scene,
			Operation: x.what,
			Kind:      x.kind,
			Took:      (x.to - x.from).Round(100 * time.Millisecond),
			Gap:       w.Gap.Length().Round(time.Millisecond),
			GaveUp:    w.GaveUp,
			Discarded: w.Discarded,
		}

		r.s.rows = append(r.s.rows, line)
		r.s.say("  %s (%s): write gap %v, %d failed, %d discarded",
			line.Operation, line.Kind, line.Gap, line.GaveUp, line.Discarded)
		if err := line.checkLimits(); err != nil {
			r.t.Errorf("%v; errors of the clients: %s", err, result.History.ClientErrors(w.Gap))
		}
	}

	still := time.Duration(0)
	for _, stall := range result.Stalls {
		still += stall.Length()
	}

	if still > result.Length/4 {
		r.t.Errorf("the machine stalled for %v of %v: the measured gaps mean nothing", still, result.Length)
	}
}

// table formats rows as text.
func table(rows []row) string {
	var text bytes.Buffer
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SCENARIO\tOPERATION\tKIND\tTOOK\tWRITE GAP\tFAILED\tDISCARDED")
	for _, r := range rows {
		fmt.Fprintf(w, "%s\t%s\t%s\t%v\t%v\t%d\t%d\n",
			shortName(r.Scenario), r.Operation, r.Kind, r.Took, r.Gap, r.GaveUp, r.Discarded)
	}
	_ = w.Flush() // writes to memory cannot fail
	return text.String()
}

// worstGaps returns one line for each kind with its longest write gap and its number of failed operations.
func worstGaps(rows []row) string {
	text := ""
	for _, k := range []kind{planned, lost, outage} {
		of := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.Kind != k })
		gap, failed := time.Duration(0), 0
		for _, r := range of {
			gap, failed = max(gap, r.Gap), failed+r.GaveUp
		}
		text += fmt.Sprintf("%s: %d operations, longest write gap %v, %d client operations failed\n",
			k, len(of), gap, failed)
	}
	return text
}

func TestRowsAreJudged(t *testing.T) {
	cases := []struct {
		row row
		bad bool
	}{
		{row{Kind: planned, Gap: time.Second}, false},
		{row{Kind: planned, Gap: time.Second + 1}, true},
		{row{Kind: planned, GaveUp: 1}, true},
		{row{Kind: lost, Gap: 3 * time.Second, GaveUp: 5}, false},
		{row{Kind: lost, Gap: 3*time.Second + 1}, true},
		{row{Kind: outage, Gap: time.Minute, GaveUp: 5}, false},
	}
	for _, c := range cases {
		if err := c.row.checkLimits(); (err != nil) != c.bad {
			t.Errorf("the limits of %+v: got %v, want an error: %v", c.row, err, c.bad)
		}
	}
}
