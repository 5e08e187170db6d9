package revert

import (
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/cmd/internal/output"
)

// report shows a plan. The plan does not fit into memory, so the keys are reported as they are found.
type report interface {
	// add reports a key whose action is not noAction.
	add(r row, a action)
	// finish reports the complete plan.
	finish()
}

// fewKeys is the number of writes up to which the summary lists every key.
const fewKeys = 50

// verbs holds the name of each action.
var verbs = [noAction]string{"create", "change", "delete", "skip", "skip"}

// textReport prints a plan for a person. It prints the skipped keys, and with --show-keys all keys, before the summary.
// The summary thus stays next to the confirmation prompt.
type textReport struct {
	*plan
	// few holds the first fewKeys keys of each kind of write, and shown holds the rows for --show-value.
	few   [noAction][][]byte
	shown map[string]row
}

func (t *textReport) add(r row, a action) {
	if slices.Contains(t.showValues, string(r.key)) {
		t.shown[string(r.key)] = r
	}

	switch {
	case a >= skipChanged:
		t.printSkipped(r.key, t.skipReason(r, a))
	case t.showKeys:
		fmt.Fprintf(t.out, "%s %q\n", verbs[a], r.key)
	case t.counts.writes() <= fewKeys:
		t.few[a] = append(t.few[a], r.key)
	}
}

func (p *plan) printSkipped(key []byte, reason string) {
	fmt.Fprintf(p.out, "skipped %q: %s\n", key, reason)
}

func (t *textReport) finish() {
	fmt.Fprintf(t.out, "Plan for the keys %v in %s, from revision %d back to %s:\n",
		&t.selection, t.target.name, t.base.revision, t.describeOld())
	t.printTotals()
	t.printDirectories()
	t.printValues()

	if t.counts.writes() > fewKeys && !t.showKeys {
		fmt.Fprintln(t.out, "To list every key, add --show-keys.")
	}
	if t.counts.writes() > 0 && len(t.showValues) == 0 {
		fmt.Fprintln(t.out, "To see the current and the reverted value of a key, add --show-value KEY.")
	}
	if t.counts.writes() > 0 {
		fmt.Fprintln(t.out, "A revert is not atomic: clients may see some keys change before others.")
	}
}

func (t *textReport) printTotals() {
	for a := range skipChanged {
		fmt.Fprintf(t.out, "  %s %s\n", verbs[a], output.Count(t.counts[a], "key"))
		if t.counts.writes() > fewKeys {
			continue
		}
		for _, key := range t.few[a] {
			fmt.Fprintf(t.out, "    %q\n", key)
		}
	}

	if n := t.counts[skipChanged]; n > 0 {
		fmt.Fprintf(t.out, "  skip %s with a later change, listed above\n", output.Count(n, "key"))
	}
	if n := t.counts[skipLeased]; n > 0 {
		fmt.Fprintf(t.out, "  skip %s with a lease, listed above\n", output.Count(n, "key"))
	}
}

func (t *textReport) printDirectories() {
	names := t.directories.names()
	switch {
	case t.directories.includeSubdirectories():
		fmt.Fprintln(t.out, "By directory, with the subdirectories that are not listed:")
	case len(names) > 0:
		fmt.Fprintln(t.out, "By directory:")
	}

	for _, name := range names {
		c := t.directories.counts[name]
		var parts []string
		for a, n := range []int{c[createKey], c[changeKey], c[deleteKey], c.skips()} {
			if n > 0 {
				parts = append(parts, fmt.Sprint(verbs[a], " ", n))
			}
		}
		fmt.Fprintf(t.out, "  %q: %s\n", name, strings.Join(parts, ", "))
	}
}

func (t *textReport) printValues() {
	describe := func(version *mvccpb.KeyValue) string {
		if version == nil {
			return "no such key"
		}
		return fmt.Sprintf("%q", version.Value)
	}

	for _, key := range t.showValues {
		r, isPlanned := t.shown[key]
		if !isPlanned {
			fmt.Fprintf(t.out, "The key %q is not in the plan.\n", key)
			continue
		}
		fmt.Fprintf(t.out, "Values of %q:\n  current:  %s\n  reverted: %s\n", key, describe(r.live), describe(r.old))
	}
}
