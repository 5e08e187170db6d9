package revert

import (
	"bytes"
	"context"
	"fmt"
	"iter"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/cmd/internal/output"
)

// A revert undoes a mistake, such as an accidental deletion, with ordinary writes. This file plans those writes by
// comparing three states of each key:
//
//	old (before the mistake) -> base (the revision of the plan) -> live (now)
//
// A revert undoes the changes from old to base, and leaves later changes alone. For example:
//
//	old  base  live  action
//	1    -     -     create the key with the value 1
//	1    2     2     change it back to 1
//	-    2     2     delete it
//	1    2     3     skip it, because a client has written it since

// maxExamples is the number of example keys that a plan prints for each kind of write.
const maxExamples = 3

// action is the planned action for one key.
type action int

const (
	createKey action = iota
	changeKey
	deleteKey
	skipChanged
	skipLeased
	noAction
)

// row holds the versions of one key in the three states. A version is nil if the key does not exist in that state.
type row struct {
	key             []byte
	old, base, live *mvccpb.KeyValue
}

// sameContent reports whether two versions of a key have the same value and lease, or are both missing.
func sameContent(a, b *mvccpb.KeyValue) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Lease == b.Lease && bytes.Equal(a.Value, b.Value)
}

// plan describes how to revert target to a state of source. The two are the same cluster unless --from is set, which
// specifies a copy of target that was restored from a backup.
type plan struct {
	source, target *store
	oldRevision    int64 // a revision of source
	baseRevision   int64 // a revision of target
	deletedOnly    bool
	dryRun         bool
	out            *printer
	hints          hints

	counts   [noAction + 1]int
	examples [noAction + 1][][]byte
	spool    spool // a temporary file with the planned writes; empty in a dry run
}

// rows merges the three states, and yields one row per key in key order. It stops after yielding an error.
func (p *plan) rows(ctx context.Context) iter.Seq2[row, error] {
	return func(yield func(row, error) bool) {
		// The second argument of cursor is the advice to print if the revision has been compacted. Revision 0 is the
		// latest.
		old := p.source.cursor(p.oldRevision, p.hints.fromCopy)
		base := p.target.cursor(p.baseRevision,
			"make a new plan without --keep-after, which also undoes the later writes unless you set --deleted-only:"+
				"\n  "+p.hints.resume)
		live := p.target.cursor(0, "run the command again")

		for {
			key, err := lowestKey(ctx, old, base, live)
			if err != nil {
				yield(row{}, err)
				return
			}
			if key == nil || !yield(row{key, old.take(key), base.take(key), live.take(key)}, nil) {
				return
			}
		}
	}
}

// decide returns the action for one key. The first matching case applies.
func (p *plan) decide(r row) action {
	switch {
	// The mistake did not affect the key, or the key already has its old content again.
	case sameContent(r.old, r.base), sameContent(r.old, r.live):
		return noAction
	case p.deletedOnly && r.base != nil:
		return noAction
	case r.old.GetLease() != 0 || r.base.GetLease() != 0:
		// A key with a lease signals that its owner is alive. Recreating or deleting the key could give a lock two
		// holders.
		return skipLeased
	// Another client has written the key since the plan's revision.
	case r.live.GetModRevision() != r.base.GetModRevision():
		return skipChanged
	case r.base == nil:
		return createKey
	case r.old == nil:
		return deleteKey
	}
	return changeKey
}

// record adds a key to the plan. It prints a skipped key immediately, for two reasons: a dry run has no file in which
// to buffer the keys, and the summary stays next to the confirmation prompt even if thousands of keys are skipped.
func (p *plan) record(r row) error {
	a := p.decide(r)
	p.counts[a]++

	switch a {
	case noAction:
		return nil
	case skipChanged:
		p.printSkipped(r.key, p.changedReason())
		return nil
	case skipLeased:
		p.printSkipped(r.key, leaseReason(r))
		return nil
	}

	if len(p.examples[a]) < maxExamples {
		p.examples[a] = append(p.examples[a], r.key)
	}
	if p.dryRun {
		return nil
	}
	return p.spool.add(write{
		Key:        r.key,
		Value:      r.old.GetValue(),
		Delete:     r.old == nil,
		IfRevision: r.base.GetModRevision(),
		Alone:      isKubernetesObject(r.old) || isKubernetesObject(r.base),
	})
}

func (p *plan) printSkipped(key []byte, reason string) {
	fmt.Fprintf(p.out, "skipped %q: %s\n", key, reason)
}

func (p *plan) changedReason() string {
	return fmt.Sprint("it has changed after revision ", p.baseRevision)
}

// leaseReason explains how a key that is skipped because of a lease differs from its old state.
func leaseReason(r row) string {
	switch {
	case r.base == nil:
		return "it is missing, but had a lease: its owner must create it again"
	case r.old == nil:
		return "it is not in the old state, but has a lease"
	case r.base.Lease == 0:
		return "it has changed, but had a lease"
	}
	return "it has changed, but has a lease"
}

// compare reads the three states and builds the plan.
//
// It also guards against a wrong --from cluster, such as an unrelated cluster or a newer one. A restore preserves the
// revisions of keys. A genuine copy with a key at revision 70 therefore has all writes up to 70:
//
//	newest key in the source   the target                                      the source is
//	70                         differs only in keys written at 71 or later     plausible
//	70                         has a key from revision 60 that differs         wrong: a copy would have that write
//	70                         has only reached revision 65                    wrong: it is ahead of the target
//
// For a wrong source, compare returns an error, or only warns with --deleted-only. Keys with a lease are ignored in
// this check, because they expire in the copy. The check cannot detect an unrelated source whose keys are all older
// than the target's.
func (p *plan) compare(ctx context.Context) error {
	var compared, newestInSource int64
	oldestOnlyInTarget := p.baseRevision + 1 // this initial value detects a source that is ahead

	for r, err := range p.rows(ctx) {
		if err != nil {
			return err
		}

		if err := p.record(r); err != nil {
			return err
		}

		newestInSource = max(newestInSource, r.old.GetModRevision())
		if r.base != nil && r.base.Lease == 0 && !sameContent(r.old, r.base) {
			oldestOnlyInTarget = min(oldestOnlyInTarget, r.base.ModRevision)
		}

		compared++
		p.out.progressf("compared %d keys so far", compared)
	}

	if err := p.spool.rewind(); err != nil {
		return err
	}
	if newestInSource < oldestOnlyInTarget {
		return nil
	}

	problem := fmt.Sprintf("the revisions of its keys show that %s is not an earlier state of %s",
		p.source.name, p.target.name)
	if !p.deletedOnly {
		return fmt.Errorf("%s: check that the two are not swapped, "+
			"or copy only the missing keys with --deleted-only", problem)
	}
	fmt.Fprintln(p.out.stderr, "warning:", problem)
	return nil
}

func (p *plan) writes() int { return p.counts[createKey] + p.counts[changeKey] + p.counts[deleteKey] }

func (p *plan) skips() int { return p.counts[skipChanged] + p.counts[skipLeased] }

func (p *plan) print() {
	goal := fmt.Sprint("revision ", p.oldRevision)
	if p.source != p.target {
		goal = "the state of " + p.source.name
	}
	fmt.Fprintf(p.out, "Plan for the keys below %q in %s, from revision %d back to %s:\n",
		p.target.prefix, p.target.name, p.baseRevision, goal)

	lines := [noAction]string{
		createKey:   "  create %s\n",
		changeKey:   "  change %s\n",
		deleteKey:   "  delete %s\n",
		skipChanged: "  skip %s with a later change, listed above\n",
		skipLeased:  "  skip %s with a lease, listed above\n",
	}
	for a := range noAction {
		isWrite := a <= deleteKey
		if !isWrite && p.counts[a] == 0 {
			continue
		}

		fmt.Fprintf(p.out, lines[a], output.Count(p.counts[a], "key"))
		for _, key := range p.examples[a] {
			fmt.Fprintf(p.out, "    %q\n", key)
		}
		if isWrite && p.counts[a] > maxExamples {
			fmt.Fprintln(p.out, "    ...")
		}
	}

	if p.writes() > 0 {
		fmt.Fprintln(p.out, "A revert is not atomic: clients may see some keys change before others.")
	}
}
