package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// report prints a line for each test as it ends, and the counts at the end.
type report struct {
	suite *suite
	total int

	mu        sync.Mutex
	done      int
	outcomes  map[string]int
	verdicts  map[string]int
	surprises []string
}

func newReport(s *suite, total int) *report {
	return &report{
		suite:    s,
		total:    total,
		outcomes: map[string]int{},
		verdicts: map[string]int{},
	}
}

func (p *report) add(r result, took string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, surprise := range p.suite.expected.surprises(r) {
		p.surprises = append(p.surprises, surprise+": see "+p.suite.logPath(r.name))
	}

	verdict := p.verdict(r)
	p.done++
	p.outcomes[r.outcome()]++
	p.verdicts[verdict]++
	fmt.Printf("[%3d/%d] %s (%s): %s\n", p.done, p.total, r.name, took, verdict)
}

// verdict returns the line of the summary in which a test is counted. A test with several causes counts for the first.
func (p *report) verdict(r result) string {
	switch {
	case len(p.suite.expected.surprises(r)) > 0:
		return "UNEXPECTED RESULT"
	case r.outcome() == skipped:
		return "skipped"
	case r.outcome() == failed:
		return "failed as expected: " + string(p.suite.expected.of(r.name)[0].kind)
	case !r.startedMember && p.suite.system != "etcd":
		return "passed without starting a member"
	case len(r.replaced) > 0:
		return "passed with a shim for " + strings.Join(r.replaced, " and ")
	default:
		return "passed"
	}
}

// finish prints the counts. It returns an error that lists the unexpected results, if there are any.
func (p *report) finish() error {
	fmt.Printf("\n%d tests passed, %d failed and %d were skipped. The logs are in %s.\n",
		p.outcomes[passed], p.outcomes[failed], p.outcomes[skipped], filepath.Join(p.suite.logs, p.suite.system))
	for _, verdict := range slices.Sorted(maps.Keys(p.verdicts)) {
		fmt.Printf("%5d  %s\n", p.verdicts[verdict], verdict)
	}

	if len(p.surprises) == 0 {
		return nil
	}
	slices.Sort(p.surprises)
	return fmt.Errorf("these results differ from hack/etcdtests/failures.go:\n  %s", strings.Join(p.surprises, "\n  "))
}
