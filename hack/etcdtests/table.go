package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const differencesPage = "docs/reference/differences.md"

// kind is an acceptable kind of cause for a failure. Any other failure is a bug.
type kind string

const (
	internals   kind = "depends on etcd's internals" // its files, fixed IDs, log wording or debugging metrics
	difference  kind = "needs what differences.md lists"
	failsOnEtcd kind = "fails on etcd too"
)

// failure is a row of the table: tests that fail for one cause.
type failure struct {
	// tests are names such as e2e/TestName, which includes all subtests, or e2e/TestName/subtest. In the name of a
	// subtest, * matches any text.
	tests []string
	kind  kind
	cause string
	// listed is the first cell of a row in differences.md. Only the kind difference has it.
	listed string
	// log is a regular expression that the log of each failed case must match, so that the row hides no other cause.
	log string
	// hangs is set if the test waits forever instead of failing. It then gets a short timeout.
	hangs bool
	// panics is set for direct subtests whose failure ends their process. They get their own, so that the others run.
	panics bool
}

type table []failure

// validate checks the rows against the names of all tests and the text of differences.md.
func (t table) validate(tests []string, differences string) error {
	var errs []error
	for _, row := range t {
		knownKind := slices.Contains([]kind{internals, difference, failsOnEtcd}, row.kind)
		if !knownKind || row.cause == "" || row.log == "" {
			errs = append(errs, fmt.Errorf("the row of %v needs a kind, a cause and a text from the log", row.tests))
		}
		if _, err := regexp.Compile(row.log); err != nil {
			errs = append(errs, fmt.Errorf("the row of %v: %w", row.tests, err))
		}
		if row.kind == difference && !strings.Contains(differences, "\n| "+row.listed+" |") {
			errs = append(errs, fmt.Errorf("%s has no row %q for %v", differencesPage, row.listed, row.tests))
		}

		for _, pattern := range row.tests {
			if !slices.ContainsFunc(tests, func(test string) bool { return belongsTo(pattern, test) }) {
				errs = append(errs, fmt.Errorf("etcd has no test %s: remove it from the table", pattern))
			}
		}
	}
	return errors.Join(errs...)
}

// of returns the rows for a top-level test, each with only the patterns of that test.
func (t table) of(test string) table {
	var rows table
	for _, row := range t {
		row.tests = slices.DeleteFunc(slices.Clone(row.tests), func(p string) bool { return !belongsTo(p, test) })
		if len(row.tests) > 0 {
			rows = append(rows, row)
		}
	}
	return rows
}

// surprises describes each way in which a result differs from the table.
func (t table) surprises(r result) []string {
	var found []string
	listed := map[string]bool{}
	for _, row := range t.of(r.name) {
		for _, pattern := range row.tests {
			cases := matching(pattern, r.cases)
			if len(cases) == 0 {
				found = append(found, pattern+" is listed as a failure, but did not run")
			}

			for _, c := range cases {
				listed[c.name] = true
				if c.outcome == passed {
					found = append(found, c.name+" is listed as a failure, but passed")
				} else if !regexp.MustCompile(row.log).MatchString(c.log) {
					found = append(found, fmt.Sprintf("%s failed without %#q in its log", c.name, row.log))
				}
			}
		}
	}

	for _, c := range r.cases {
		if c.outcome == failed && !listed[c.name] {
			found = append(found, c.name+" failed")
		}
	}
	return found
}

// matching returns the cases that match a pattern of the table and were not skipped.
func matching(pattern string, cases []testCase) []testCase {
	names := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "(/|$)")
	return slices.DeleteFunc(slices.Clone(cases), func(c testCase) bool {
		return c.outcome == skipped || !names.MatchString(c.name)
	})
}

func belongsTo(pattern, test string) bool { return strings.HasPrefix(pattern+"/", test+"/") }
