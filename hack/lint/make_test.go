//go:build integration

package lint

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// Limits of `make help`.
const (
	helpColumns = 100
	helpTargets = 18
)

// runMake returns what make prints. It does not pass on the flags and variables of a make that runs this test.
func runMake(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "make", args...)
	cmd.Dir = root
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("make %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// TestMakeHelp: `make help` lists the everyday targets below the headings of groups, and fits a terminal.
// CONTRIBUTING.md lists the others.
func TestMakeHelp(t *testing.T) {
	listed := map[string]bool{"help": true}
	inGroup := false
	for line := range strings.SplitSeq(runMake(t, "help"), "\n") {
		if n := utf8.RuneCountInString(line); n > helpColumns {
			t.Errorf("%q has %d columns, the limit is %d: move options to CONTRIBUTING.md", line, n, helpColumns)
		}
		if !strings.HasPrefix(line, "  ") {
			inGroup = line != ""
			continue
		}

		target := strings.Fields(line)[0]
		listed[target] = true
		if !inGroup {
			t.Errorf("target %s is in no group: move it below a line that begins with ##@", target)
		}
	}

	if len(listed) > helpTargets {
		t.Errorf("make help lists %d targets, the limit is %d: move one to CONTRIBUTING.md", len(listed), helpTargets)
	}

	contributing := readRootFile(t, "CONTRIBUTING.md")
	targets := regexp.MustCompile(`(?m)^([a-z0-9-]+):`)
	for _, m := range targets.FindAllStringSubmatch(readRootFile(t, "Makefile"), -1) {
		if !listed[m[1]] && !strings.Contains(contributing, "\n| `make "+m[1]+"` |") {
			t.Errorf("target %s is not described: add it to \"Other targets\" in CONTRIBUTING.md", m[1])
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
