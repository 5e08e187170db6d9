package main

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"
)

// maxVoid is the maximum number of consecutive sequences without a result.
const maxVoid = 5

// runner runs sequences in parallel until enough operations are compared, or until the first difference.
type runner struct {
	config
	out   io.Writer
	pairs *pairs
	met   *matrix
	begin time.Time

	mu    sync.Mutex
	next  uint64 // offset of the next sequence from the seed
	given int    // operations assigned to sequences, without those that were not run
	void  int    // consecutive sequences without a result
	// differing is the number of sequences with a difference, with --survey.
	differing int
	stopped   bool
	errs      []error
	found     *finding
}

// finding is the result of a sequence: the operations that were played, and the difference after the last of them, if
// any.
type finding struct {
	seed   uint64
	script []op
	diff   string
}

// String shows the difference and the operation after which it occurred.
func (f finding) String() string {
	last := len(f.script) - 1
	return fmt.Sprintf("sequence %d after operation %d, %s:\n%s", f.seed, last, f.script[last], f.diff)
}

func (r *runner) run() error {
	var workers sync.WaitGroup
	for range max(r.abreast, 1) {
		workers.Go(r.work)
	}
	workers.Wait()
	if len(r.errs) > 0 || r.found == nil {
		return errors.Join(r.errs...)
	}
	return report(r.out, r.pairs, r.config, *r.found)
}

func (r *runner) work() {
	for {
		seed, ops := r.take()
		if ops == 0 {
			return
		}
		script, diff, err := r.pairs.run(r.met, func(etcd *side) iter.Seq[op] {
			return newGenerator(seed, etcd).draw(ops)
		})
		r.done(finding{seed, script, diff}, ops, err)
	}
}

// take returns the next sequence and its number of operations, or 0 operations if there is none.
func (r *runner) take() (seed uint64, ops int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped || r.given >= r.ops {
		return 0, 0
	}
	seed, ops = r.seed+r.next, min(r.each, r.ops-r.given)
	r.next++
	r.given += ops
	return seed, ops
}

// done records the result of a sequence with the given number of operations.
func (r *runner) done(f finding, ops int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.given -= ops - len(f.script)
	if errors.Is(err, errVoid) && r.void < maxVoid {
		r.void++
		fmt.Fprintf(r.out, "sequence %d: %v\n", f.seed, err)
		return
	}

	r.void = 0
	switch {
	case err != nil:
		r.stopped, r.errs = true, append(r.errs, err)
	case f.diff != "" && r.survey:
		r.differing++
		fmt.Fprint(r.out, f)
	case f.diff != "":
		r.stopped, r.found = true, &f
	default:
		fmt.Fprintf(r.out, "%7d operations compared after %v\n", r.met.total(), time.Since(r.begin).Round(time.Second))
	}
}
