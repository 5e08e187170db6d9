package lint

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readRootFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// makeTargets returns the names of the Makefile's targets.
func makeTargets(t *testing.T) []string {
	t.Helper()
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^([a-z0-9-]+):`).FindAllStringSubmatch(readRootFile(t, "Makefile"), -1) {
		names = append(names, m[1])
	}
	return names
}

// makeSuites returns the values of SUITE for each target that has this option, beginning with the default. They are the
// cases of the target's script.
func makeSuites(t *testing.T) map[string][]string {
	t.Helper()
	recipe := regexp.MustCompile(`(?m)^([a-z0-9-]+):.*\n\t@(\S+) \$\(or \$\(SUITE\),(\w+)\)`)
	label := regexp.MustCompile(`(?m)^  ([a-z0-9-]+)\)`)

	suites := map[string][]string{}
	for _, m := range recipe.FindAllStringSubmatch(readRootFile(t, "Makefile"), -1) {
		target, script := m[1], m[2]
		byDefault := m[3]
		for _, c := range label.FindAllStringSubmatch(readRootFile(t, script), -1) {
			suites[target] = append(suites[target], c[1])
		}
		if slices.Index(suites[target], byDefault) != 0 {
			t.Fatalf("the cases of %s are %q, want the default %s first", script, suites[target], byDefault)
		}
	}

	if len(suites) == 0 {
		t.Fatalf("no recipe of the Makefile matches %s", recipe)
	}
	return suites
}

// TestNamedTargetsExist: the documentation, comments and messages name only targets and suites that the Makefile has.
func TestNamedTargetsExist(t *testing.T) {
	texts := documents(t)
	for _, file := range sources(t) {
		texts[file.path] = string(file.text)
	}

	targets := makeTargets(t)
	suites := makeSuites(t)
	named := regexp.MustCompile("(?:`|`sudo |run |replay: )make ([a-z][a-z0-9-]*)")
	namedSuite := regexp.MustCompile(`make ([a-z0-9-]+) SUITE=([a-z0-9-]+)`)
	for file, text := range texts {
		for _, m := range named.FindAllStringSubmatch(text, -1) {
			if !slices.Contains(targets, m[1]) {
				t.Errorf("%s names the target %s, which the Makefile does not have", file, m[1])
			}
		}

		for _, m := range namedSuite.FindAllStringSubmatch(text, -1) {
			if !slices.Contains(suites[m[1]], m[2]) {
				t.Errorf("%s names SUITE=%s of the target %s, want one of %q", file, m[2], m[1], suites[m[1]])
			}
		}
	}
}

// TestMakeOptionsAreDocumented: every variable that the Makefile reads but does not set is named in the help, or in
// the doc.go of a tool.
func TestMakeOptionsAreDocumented(t *testing.T) {
	makefile := readRootFile(t, "Makefile")
	texts := regexp.MustCompile(`(?m)^##.*$`).FindAllString(makefile, -1)
	for _, file := range sources(t) {
		if within(file.path, "hack") && path.Base(file.path) == "doc.go" {
			texts = append(texts, string(file.text))
		}
	}
	documented := strings.Join(texts, "\n")

	for _, m := range regexp.MustCompile(`\$\(([A-Z][A-Z0-9_]*)\)`).FindAllStringSubmatch(makefile, -1) {
		name := m[1]
		builtIn := name == "MAKE" || name == "CURDIR" || name == "MAKECMDGOALS"
		fixed := regexp.MustCompile(`(?m)^` + name + ` *:=`).MatchString(makefile)
		if !builtIn && !fixed && !regexp.MustCompile(`\b`+name+`=`).MatchString(documented) {
			t.Errorf("the Makefile reads %s: name it in a line with ## above its target, or in the tool's doc.go", name)
		}
	}
}

// TestOneSetOfBuildFlags: with other flags in one of these files, all dependencies would be compiled twice.
func TestOneSetOfBuildFlags(t *testing.T) {
	flags := regexp.MustCompile(`(?m)^BUILD_FLAGS := (.+)$`).FindStringSubmatch(readRootFile(t, "Makefile"))
	if flags == nil {
		t.Fatal("the Makefile has no BUILD_FLAGS")
	}

	for _, file := range []string{"Dockerfile", "hack/devcluster/internal/programs/sources.go"} {
		if !strings.Contains(readRootFile(t, file), flags[1]+`"`) {
			t.Errorf("GOFLAGS in %s does not end with the Makefile's %s", file, flags[1])
		}
	}
}

// TestSelectedTestsExist: each test that the Makefile selects by name exists in exactly one package. Otherwise a target
// would pass without running a renamed test, or leave out another test of the same name.
func TestSelectedTestsExist(t *testing.T) {
	makefile := readRootFile(t, "Makefile")
	dirs := map[string]string{
		"SIGNER_TESTS":  "controllers/integration",
		"EXTRA_CLIENTS": "hack/e2e/suites/clients",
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

// TestSampledTestsExist: a renamed test must not silently drop out of the samples that .ci/run takes of slow suites.
func TestSampledTestsExist(t *testing.T) {
	text := readRootFile(t, "Makefile") + readRootFile(t, ".ci/run")
	declaredIn := testFunctions(t)

	for prefix, dir := range map[string]string{
		"SHORT_OPERATOR":     "controllers/integration",
		"SHORT_RACE":         "node/integration",
		"SHORT_DROP_IN":      "hack/e2e/suites/dropin",
		"stage test-root":    "node/integration",
		"stage test-clients": "hack/e2e/suites/clients",
		"stage test-guides":  "hack/e2e/suites/guides",
	} {
		lines := regexp.MustCompile(`(?m)^`+prefix+` .*`).FindAllString(text, -1)
		names := regexp.MustCompile(`Test\w+`).FindAllString(strings.Join(lines, " "), -1)
		if len(names) == 0 {
			t.Errorf("%s selects no test in the Makefile or in .ci/run", prefix)
		}

		for _, name := range names {
			if !slices.Contains(declaredIn[name], dir) {
				t.Errorf("%s selects %s, which is not in %s", prefix, name, dir)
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
