//go:build integration

package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// helpColumns is the maximum width of `make help`.
const helpColumns = 100

// makeCommand does not pass on the flags and variables of a make that runs this test.
func makeCommand(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "make", args...)
	cmd.Dir = root
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	return cmd
}

// runMake returns what make prints.
func runMake(t *testing.T, args ...string) string {
	t.Helper()
	out, err := makeCommand(t, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("make %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// TestMakeHelp: `make help` lists all targets below the headings of groups, and fits a terminal.
func TestMakeHelp(t *testing.T) {
	listed := map[string]bool{"help": true}
	inGroup := false
	for line := range strings.SplitSeq(runMake(t, "help"), "\n") {
		if n := utf8.RuneCountInString(line); n > helpColumns {
			t.Errorf("%q has %d columns, the limit is %d: move options to the tool's doc.go", line, n, helpColumns)
		}
		if !strings.HasPrefix(line, "  ") {
			inGroup = line != ""
			continue
		}

		if strings.HasPrefix(line, "   ") { // the options of a target
			continue
		}

		target := strings.Fields(line)[0]
		listed[target] = true
		if !inGroup {
			t.Errorf("target %s is in no group: move it below a line that begins with ##@", target)
		}
	}

	for _, target := range makeTargets(t) {
		if !listed[target] {
			t.Errorf("make help does not list %s: add ## and a description to its line", target)
		}
	}
}

// TestSuitesAreListed: the help lists all suites of a target, and so does the error for an unknown suite.
func TestSuitesAreListed(t *testing.T) {
	help := runMake(t, "help")
	for target, suites := range makeSuites(t) {
		options := regexp.MustCompile(`(?m)^  ` + target + ` .*\n(   .*\n)*`).FindString(help)
		for _, suite := range suites {
			if !strings.Contains(options, " SUITE="+suite+" ") {
				t.Errorf("make help does not list SUITE=%s below %s", suite, target)
			}
		}

		out, err := makeCommand(t, target, "SUITE=typo").CombinedOutput()
		if err == nil {
			t.Errorf("make %s with an unknown suite succeeded, want an error", target)
		}
		want := "unknown SUITE=typo: choose one of " + strings.Join(suites, ", ") + "\n"
		if !strings.Contains(string(out), want) {
			t.Errorf("make %s with an unknown suite printed %q, want %q", target, out, want)
		}
	}
}

// TestRunOnlyFilters: each target either passes RUN on as a filter, or rejects it. No target silently ignores it.
func TestRunOnlyFilters(t *testing.T) {
	for _, target := range makeTargets(t) {
		out, err := makeCommand(t, "--dry-run", target, "RUN=TestA|TestB$", "GOFLAGS=-trimpath").CombinedOutput()

		filters := err == nil && strings.Contains(string(out), "TestA|TestB$")
		rejects := err != nil && strings.Contains(string(out), "RUN filters tests")
		if !filters && !rejects {
			t.Errorf("make %s neither uses nor rejects RUN (error %v): see filterable in the Makefile", target, err)
		}
	}
}

// TestNightlyRunCoversCI: .ci/run only samples the slow suites, so `make test-all` must run each of its suites.
func TestNightlyRunCoversCI(t *testing.T) {
	nightly := strings.Fields(testAllRecipe(t))

	for _, m := range regexp.MustCompile(`(?m)^stage (\S+)`).FindAllStringSubmatch(readRootFile(t, ".ci/run"), -1) {
		if m[1] != "verify" && !slices.Contains(nightly, m[1]) {
			t.Errorf(".ci/run has the stage %s: add it to test-all in the Makefile", m[1])
		}
	}
}

// TestMakeKeepsRunFromSubMakes: the end-to-end tests run `make release`, which must not get their RUN.
func TestMakeKeepsRunFromSubMakes(t *testing.T) {
	env := runMake(t, "--eval=print-env: ; @env", "print-env", "filterable=print-env", "RUN=release:", "SEED=7")
	if strings.Contains(env, "RUN=") || !strings.Contains(env, "SEED=7") {
		t.Errorf("want SEED but not RUN in the environment of a recipe:\n%s", env)
	}
}

// TestFailedSearchesEndWithReplay runs each search with a program that fails or is missing.
func TestFailedSearchesEndWithReplay(t *testing.T) {
	bin := t.TempDir()
	for _, program := range []string{"go", "devcluster", "ip"} { // nothing is built or installed
		if err := os.Symlink("/bin/true", filepath.Join(bin, program)); err != nil {
			t.Fatal(err)
		}
	}

	for args, replay := range map[string]string{
		"sim FOR=1m":              `sim FOR='1m'`,
		"sim-members FOR=1m":      `sim-members FOR='1m'`,
		"backup-model SEEDS=5":    `backup-model SEEDS='5'`,
		"fuzz-planner":            `fuzz-planner SEED='\d+'`,
		"diff SEED=7 OPS=9":       `diff SEED='7' OPS='9'`,
		"hostile":                 `hostile SEED='\d+'`,
		"torture RUN=it's,a|b$":   `torture SEED='\d+' ` + regexp.QuoteMeta(`RUN='it'\''s,a|b$'`),
		"partial-failures SEED=7": `partial-failures SEED='7'`,
	} {
		cmd := makeCommand(t, append(strings.Fields(args), "GO_TEST=false", "BIN="+bin, "DIST="+t.TempDir())...)
		cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH")}
		out, err := cmd.Output()

		end := regexp.MustCompile(`\nreport: \S+\nreplay: make ` + replay + `\n$`)
		if err == nil || !end.Match(out) {
			t.Errorf("make %s: error %v, want an error and an output that matches %s:\n%s", args, err, end, out)
		}
	}
}

// TestSearchesGetNewSeeds: a search that began at the same seed every night would find nothing new. The searches that
// are not listed here choose their seeds in Go.
func TestSearchesGetNewSeeds(t *testing.T) {
	seedFlag := regexp.MustCompile(`(?:\.from|[.-]seed) (\d+)`)
	for _, target := range []string{"backup-model", "diff", "fuzz-planner", "hostile", "torture"} {
		first := seedFlag.FindString(runMake(t, "--dry-run", target))
		second := seedFlag.FindString(runMake(t, "--dry-run", target))
		if first == second {
			t.Errorf("two runs of make %s both have the seed %q, want different seeds", target, first)
		}
	}
}

// TestMakeReadsVersion: the Makefile finds the version in the source, and tags the image as the chart expects.
func TestMakeReadsVersion(t *testing.T) {
	tag := regexp.MustCompile(`--tag \S+:(\S+)`).FindStringSubmatch(runMake(t, "--dry-run", "image"))
	if tag == nil {
		t.Fatal("make image has no tag: check how the Makefile reads cmd/internal/release/release.go")
	}
	if !strings.Contains(readRootFile(t, "charts/raftsman/Chart.yaml"), "\nappVersion: \""+tag[1]+"\"\n") {
		t.Errorf("make image uses the tag %s, which is not the chart's appVersion", tag[1])
	}
}
