package lint

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const helpColumns = 100

func readRootFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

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

// TestMakeHelp: `make help` lists every target below the heading of a group, and fits a terminal.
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

	targets := regexp.MustCompile(`(?m)^([a-z0-9-]+):`)
	for _, m := range targets.FindAllStringSubmatch(readRootFile(t, "Makefile"), -1) {
		if !listed[m[1]] {
			t.Errorf("make help does not list %s: describe it after ##", m[1])
		}
	}
}

// TestMakeOptionsAreDocumented: CONTRIBUTING.md names every variable that the Makefile reads but does not set.
func TestMakeOptionsAreDocumented(t *testing.T) {
	makefile := readRootFile(t, "Makefile")
	contributing := readRootFile(t, "CONTRIBUTING.md")

	for _, m := range regexp.MustCompile(`\$\(([A-Z][A-Z0-9_]*)\)`).FindAllStringSubmatch(makefile, -1) {
		name := m[1]
		builtIn := name == "MAKE" || name == "CURDIR"
		fixed := regexp.MustCompile(`(?m)^` + name + ` *:=`).MatchString(makefile)
		if !builtIn && !fixed && !strings.Contains(contributing, "`"+name+"=") {
			t.Errorf("the Makefile reads %s: add it to the table of options in CONTRIBUTING.md", name)
		}
	}
}

// TestMakeReadsVersion: the Makefile finds the version in the source, and tags the image as the chart expects.
func TestMakeReadsVersion(t *testing.T) {
	tag := regexp.MustCompile(`--tag \S+:(\S+)`).FindStringSubmatch(runMake(t, "--dry-run", "image"))
	if tag == nil {
		t.Fatal("make image has no tag: check how the Makefile reads cmd/raftsman/version.go")
	}
	if !strings.Contains(readRootFile(t, "charts/raftsman/Chart.yaml"), "\nappVersion: \""+tag[1]+"\"\n") {
		t.Errorf("make image uses the tag %s, which is not the chart's appVersion", tag[1])
	}
}

// TestSelectedTestsExist: each test that the Makefile selects by name exists in exactly one package. Otherwise a target
// would pass without running a renamed test, or leave out another test of the same name.
func TestSelectedTestsExist(t *testing.T) {
	makefile := readRootFile(t, "Makefile")
	dirs := map[string]string{
		"SIGNER_TESTS":  "controllers/integration",
		"EXTRA_CLIENTS": "hack/e2e/clients",
		"SIM_TEST":      "node/sim",
	}
	declaredIn := testFunctions(t)

	for variable, dir := range dirs {
		list := regexp.MustCompile(`(?m)^` + variable + ` *:= (.+)$`).FindStringSubmatch(makefile)
		if list == nil {
			t.Fatalf("the Makefile has no %s", variable)
		}
		for name := range strings.SplitSeq(list[1], "|") {
			if found := declaredIn[name]; !slices.Equal(found, []string{dir}) {
				t.Errorf("%s in the Makefile names %s, which is in %q: want it only in %s", variable, name, found, dir)
			}
		}
	}
}

// testFunctions maps the name of each test in any module to the directories that declare it.
func testFunctions(t *testing.T) map[string][]string {
	t.Helper()
	function := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	dirs := map[string][]string{}

	err := fs.WalkDir(os.DirFS(root), ".", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(file, "_test.go") {
			return err
		}
		for _, m := range function.FindAllStringSubmatch(readRootFile(t, file), -1) {
			dirs[m[1]] = append(dirs[m[1]], path.Dir(file))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return dirs
}
