package revert

import (
	"bytes"
	"context"
	"fmt"
	"iter"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/cmd/internal/output"
)

// maxExamples is the number of keys that a plan names for each kind of write.
const maxExamples = 3

// action is what a revert does with one key.
type action int

const (
	createKey action = iota
	changeKey
	deleteKey
	skipChanged
	skipLeased
	noAction
)

// row is a key in the three states of the package doc. A version is nil if the key is missing in that state.
type row struct {
	key             []byte
	old, base, live *mvccpb.KeyValue
}

// sameContent reports whether two versions of a key differ at most in their revisions.
func sameContent(a, b *mvccpb.KeyValue) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Lease == b.Lease && bytes.Equal(a.Value, b.Value)
}

// plan is a revert of target to a state of source. They are the same store unless --from is set.
type plan struct {
	source, target *store
	oldRevision    int64 // of source
	baseRevision   int64 // of target
	deletedOnly    bool
	dryRun         bool
	out            *printer
	hints          hints

	counts   [noAction + 1]int
	examples [noAction + 1][][]byte
	spool    spool // empty in a dry run
}

// rows returns the keys of all three states in their order. It ends after an error.
func (p *plan) rows(ctx context.Context) iter.Seq2[row, error] {
	return func(yield func(row, error) bool) {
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

func (p *plan) decide(r row) action {
	switch {
	case sameContent(r.old, r.base), sameContent(r.old, r.live):
		return noAction
	case p.deletedOnly && r.base != nil:
		return noAction
	case r.old.GetLease() != 0 || r.base.GetLease() != 0:
		// Such a key says that its owner is alive. Bringing it back or deleting it could give a lock two holders.
		return skipLeased
	case r.live.GetModRevision() != r.base.GetModRevision():
		return skipChanged
	case r.base == nil:
		return createKey
	case r.old == nil:
		return deleteKey
	}
	return changeKey
}

// record adds a key to the plan. A skipped key is named at once: a dry run has no file to keep the names in, and the
// plan stays next to the question even after thousands of names.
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

// leaseReason says how a key differs that is skipped because of a lease.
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

// compare reads the states and makes the plan. It rejects a source that cannot be an earlier state of the target.
//
// A restore keeps the revisions of keys. If a true copy has a key of revision 70, it has all writes up to 70. So the
// target has reached 70, and each version that the copy lacks is newer than 70. Keys with a lease prove nothing,
// because they expire in the copy. An unrelated source passes if all its keys are older than those in the target.
func (p *plan) compare(ctx context.Context) error {
	var compared, newestInSource int64
	oldestLacking := p.baseRevision + 1

	for r, err := range p.rows(ctx) {
		if err != nil {
			return err
		}

		if err := p.record(r); err != nil {
			return err
		}

		newestInSource = max(newestInSource, r.old.GetModRevision())
		if r.base != nil && r.base.Lease == 0 && !sameContent(r.old, r.base) {
			oldestLacking = min(oldestLacking, r.base.ModRevision)
		}

		compared++
		p.out.progressf("compared %d keys so far", compared)
	}

	if err := p.spool.rewind(); err != nil {
		return err
	}
	if newestInSource < oldestLacking {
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
		if a > deleteKey && p.counts[a] == 0 {
			continue
		}

		fmt.Fprintf(p.out, lines[a], output.Count(p.counts[a], "key"))
		for _, key := range p.examples[a] {
			fmt.Fprintf(p.out, "    %q\n", key)
		}
		if a <= deleteKey && p.counts[a] > maxExamples {
			fmt.Fprintln(p.out, "    ...")
		}
	}

	if p.writes() > 0 {
		fmt.Fprintln(p.out, "A revert is not atomic: clients may see some keys change before others.")
	}
}
