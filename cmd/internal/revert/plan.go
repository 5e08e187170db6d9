package revert

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"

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

// action is the planned action for one key. The writes come first, and then the reasons to skip a key.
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

// plan describes how to revert the target to the old state.
type plan struct {
	*run
	base   state
	report report

	counts      counts
	directories directories
	spool       spool // a temporary file with the planned writes; empty in a dry run
	// compared is the number of selected keys that exist in any of the states.
	compared int
	// createsNamespace is set if the spool recreates the Namespace object.
	createsNamespace bool
}

// make builds the plan, and shows it.
func (p *plan) make(ctx context.Context) error {
	p.base = p.target.at(cmp.Or(p.keepAfter, p.target.revision),
		"make a new plan without --keep-after, which also undoes the later writes unless you set --deleted-only:"+
			"\n  "+p.hints.resume)
	p.directories = newDirectories()
	p.spool.isRanked = p.selection.namespace.isSet()

	p.report = &textReport{plan: p, shown: map[string]row{}}
	if p.format == output.JSON {
		p.report = &jsonReport{plan: p}
	}

	ranges, err := p.selectedRanges(ctx, p.old, p.base)
	if err != nil {
		return err
	}
	if err := p.compare(ctx, ranges); err != nil {
		return err
	}
	p.report.finish()
	return nil
}

// selectedRanges returns ranges that contain all selected keys of the given states.
func (r *run) selectedRanges(ctx context.Context, states ...state) ([]keyRange, error) {
	if !r.selection.namespace.isSet() {
		return r.selection.ranges(nil), nil
	}

	var objects []string
	for _, s := range states {
		r.out.progressf("searching for the resource types")
		prefixes, err := r.selection.namespace.objectPrefixes(ctx, s)
		if err != nil {
			return nil, err
		}
		objects = append(objects, prefixes...)
	}
	return r.selection.ranges(objects), nil
}

// rows merges the three states, and yields one row per key in key order. It stops after yielding an error.
func (p *plan) rows(ctx context.Context, ranges []keyRange) iter.Seq2[row, error] {
	return func(yield func(row, error) bool) {
		old := p.old.cursor(ranges)
		base := p.base.cursor(ranges)
		live := p.target.at(0, "run the command again").cursor(ranges)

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

// record adds a key to the plan.
func (p *plan) record(r row) error {
	a := p.decide(r)
	if a == noAction {
		return nil
	}

	p.counts[a]++
	p.directories.add(r.key, a)
	p.report.add(r, a)
	if p.dryRun || a >= skipChanged {
		return nil
	}

	w := write{
		key:        r.key,
		value:      r.old.GetValue(),
		deletes:    r.old == nil,
		ifRevision: r.base.GetModRevision(),
		isAlone:    isKubernetesObject(r.old) || isKubernetesObject(r.base),
	}

	rank := r.old.GetCreateRevision() // see write_namespace.go
	if p.spool.isRanked && string(r.key) == p.selection.namespace.key() {
		rank = math.MaxInt64
		p.createsNamespace = a == createKey
	}
	return p.spool.add(w, rank)
}

func (p *plan) changedReason() string {
	return fmt.Sprint("it has changed after revision ", p.base.revision)
}

// skipReason explains why a key is skipped, or returns "" if it is not.
func (p *plan) skipReason(r row, a action) string {
	switch {
	case a < skipChanged:
		return ""
	case a == skipChanged:
		return p.changedReason()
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
func (p *plan) compare(ctx context.Context, ranges []keyRange) error {
	var newestInSource int64
	oldestOnlyInTarget := p.base.revision + 1 // this initial value detects a source that is ahead

	for r, err := range p.rows(ctx, ranges) {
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

		p.compared++
		p.out.progressf("compared %d keys so far", p.compared)
	}

	if err := p.spool.rewind(); err != nil {
		return err
	}
	if newestInSource == 0 && p.oldRevision == 0 { // the plan would be to delete everything
		return fmt.Errorf("%s has no key %v: check the keys, and restore to a point in time before the mistake",
			p.old.name, &p.selection)
	}
	if newestInSource < oldestOnlyInTarget {
		return nil
	}

	problem := fmt.Sprintf("the revisions of its keys show that %s is not an earlier state of %s",
		p.old.name, p.target.name)
	if !p.deletedOnly {
		return fmt.Errorf("%s: check that the two are not swapped, "+
			"or copy only the missing keys with --deleted-only", problem)
	}
	fmt.Fprintln(p.out.stderr, "warning:", problem)
	return nil
}
