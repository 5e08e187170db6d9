package main

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// The outcomes of a test, as Go prints them.
const (
	passed  = "PASS"
	failed  = "FAIL"
	skipped = "SKIP"
)

var (
	// With -test.v=test2json, Go reports each subtest as soon as it ends, and marks its own lines with the byte 0x16.
	eventLine    = regexp.MustCompile(`\x16\s*(?:===|---) (RUN|PASS|FAIL|SKIP):? +(\S+)`)
	replacedLine = regexp.MustCompile(`(?m)^shim: replaced (\S+)`)
)

// testCase is a test or one of its subtests.
type testCase struct {
	name    string // begins with the package, as in e2e/TestGracefulShutdown/clusterSize3
	outcome string
	log     string // what was logged while the case ran
}

// result is what the log of one top-level test shows.
type result struct {
	name          string
	cases         []testCase // without the parents that only repeat the outcomes of their subtests
	replaced      []string   // what the shim has replaced
	startedMember bool
}

// parseResult reads the log of a test. A case that never ends, because of a timeout or a panic, has failed.
func parseResult(name, log string) result {
	var cases []testCase
	position := map[string]int{}
	for _, at := range eventLine.FindAllStringSubmatchIndex(log, -1) {
		event := log[at[2]:at[3]]
		caseName := path.Dir(name) + "/" + log[at[4]:at[5]]
		rest := log[at[1]:]

		if event == "RUN" {
			position[caseName] = len(cases)
			cases = append(cases, testCase{name: caseName, outcome: failed, log: rest})
		} else if i, ok := position[caseName]; ok {
			cases[i].outcome = event
			cases[i].log = strings.TrimSuffix(cases[i].log, rest)
		}
	}

	r := result{name: name, startedMember: strings.Contains(log, "\nshim: started a member\n")}
	for _, c := range cases {
		if !repeatsSubtests(c, cases) {
			r.cases = append(r.cases, c)
		}
	}
	for _, match := range replacedLine.FindAllStringSubmatch(log, -1) {
		r.replaced = append(r.replaced, match[1])
	}

	// The process can also fail outside the test, so Go's last line must confirm the result. The exit status does not
	// count: etcd's TestMain then looks for goroutines in the test process, and with only one test it often finds those
	// that wait for a process that the test has just stopped.
	succeeded := len(cases) > 0 && strings.Contains(log, "\x16PASS\n")
	if !succeeded && r.outcome() != failed {
		r.cases = append(r.cases, testCase{name: name, outcome: failed, log: log})
	}
	return r
}

// repeatsSubtests reports whether a case has subtests that account for its outcome.
func repeatsSubtests(parent testCase, all []testCase) bool {
	return slices.ContainsFunc(all, func(c testCase) bool {
		return strings.HasPrefix(c.name, parent.name+"/") && (parent.outcome != failed || c.outcome == failed)
	})
}

// outcome is the outcome of the whole test. Go reports a pass if all subtests were skipped, but here that is a skip.
func (r result) outcome() string {
	for _, outcome := range []string{failed, passed} {
		if slices.ContainsFunc(r.cases, func(c testCase) bool { return c.outcome == outcome }) {
			return outcome
		}
	}
	return skipped
}
