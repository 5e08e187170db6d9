package main

import (
	"fmt"
	"strings"
	"testing"
)

// logOf turns lines that are separated by semicolons into a log, in which # is Go's marker.
func logOf(lines string) string {
	return strings.NewReplacer("; ", "\n", "#", "\x16").Replace(lines) + "\n"
}

func TestVerdicts(t *testing.T) {
	const (
		passes     = "#=== RUN T; #--- PASS: T; #PASS"
		member     = "; shim: started a member"
		aFails     = "#=== RUN T; #=== RUN T/a; the cause; #--- FAIL: T/a; #=== RUN T/b; "
		onlyA      = aFails + "#--- PASS: T/b; #--- FAIL: T"
		both       = aFails + "#--- FAIL: T/b; #--- FAIL: T"
		skips      = "#=== RUN T; #=== RUN T/a; #--- SKIP: T/a; #--- PASS: T; #PASS"
		unexpected = "UNEXPECTED RESULT"
	)

	for name, test := range map[string]struct{ log, listed, want string }{
		"pass":                  {passes + member, "", "passed"},
		"shim":                  {passes + member + "; shim: replaced --x", "", "passed with a shim for --x"},
		"no member":             {passes, "", "passed without starting a member"},
		"all subtests skipped":  {skips, "", "skipped"},
		"listed subtest":        {onlyA, "p/T/a", "failed as expected: " + string(internals)},
		"unlisted failure":      {onlyA, "", unexpected},
		"second failure":        {both, "p/T/a", unexpected},
		"cause of another case": {both, "p/T/*", unexpected},
		"later cause":           {"#=== RUN T; #--- FAIL: T; the cause", "p/T", unexpected},
		"row is too wide":       {onlyA, "p/T", unexpected},
		"unexpected pass":       {"#=== RUN T; the cause; #--- PASS: T; #PASS", "p/T", unexpected},
		"listed but skipped":    {skips, "p/T", unexpected},
		"stale subtest":         {passes, "p/T/gone", unexpected},
		"subtest never ends":    {aFails, "p/T/a", unexpected},
		"only the parent fails": {"#=== RUN T; #=== RUN T/a; #--- PASS: T/a; #--- FAIL: T", "", unexpected},
		"panic after the test":  {"#=== RUN T; #--- PASS: T; panic", "", unexpected},
		"no such test":          {"#PASS", "", unexpected},
	} {
		row := failure{tests: strings.Fields(test.listed), kind: internals, log: "the cause"}
		report := newReport(&suite{expected: table{row}}, 1)
		report.add(parseResult("p/T", logOf(test.log)), "0s")

		if err := report.finish(); report.verdicts[test.want] != 1 || (err != nil) != (test.want == unexpected) {
			t.Errorf("%s: the report has %v and the error %v, want %q", name, report.verdicts, err, test.want)
		}
	}
}

func TestInvalidRows(t *testing.T) {
	for want, change := range map[string]func(*failure){
		"<nil>":           func(*failure) {},
		"has no test":     func(f *failure) { f.tests = []string{"p/TGone"} },
		"has no row":      func(f *failure) { f.listed = "a" },
		"needs a kind":    func(f *failure) { f.kind = "flaky" },
		"from the log":    func(f *failure) { f.log = "" },
		"missing closing": func(f *failure) { f.log = "(" },
	} {
		row := failure{
			tests:  []string{"p/T/a"},
			kind:   difference,
			cause:  "There is no quota.",
			listed: "a quota",
			log:    "timed out",
		}
		change(&row)

		err := table{row}.validate([]string{"p/T"}, "\n| a quota | yes | no | why |")
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the row %+v has the error %v, want %q", row, err, want)
		}
	}
}
