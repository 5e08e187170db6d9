// Command mutants checks that the tests can fail. It plants one bug after the other into the source, by a build
// overlay and never in the working tree, and requires that a test fails. It prints "caught NAME by SUITE after TIME
// (FAILURE)" or "MISSED NAME".
//
// A planted bug consists of snippets of source and their replacements (see parseBugs). Each snippet must occur exactly
// once. If it does not, the code has changed, and the bug must be adapted. With -check the command only plants the bugs
// and compiles them.
//
// The bugs in bugs/safety.txt break the safety of Raft. Tests that were written for them prove little, so only the
// searches run, which must find each within a minute. They begin at fixed seeds, so that a second run finds the bug in
// the same way. The output names the search, the seed and the broken rule.
//
// All bugs take about 90 minutes, so select those of the code that you have changed: `make mutants RUN=node/raft`.
//
// # Add a planted bug
//
// Add it to a file in the directory bugs:
//
//	bug: failover without a pre-vote
//	test: node/raft TestScripts
//	in: node/raft/failover.go
//	-	c.becomePreCandidate()
//	+	c.becomeCandidate(false)
//
// The line "test:" is optional, and saves time: the whole suites run only if that test passes. If you change the code
// of a snippet, `go test ./hack/mutants` fails until you have adapted the bug. To try a bug:
//
//	make mutants RUN='without a pre-vote' FLAGS=-check      checks that it applies and compiles
//	make mutants RUN='without a pre-vote'                   prints which suite catches it
//	make mutants RUN='without a pre-vote' FLAGS=-v          also prints the failure
//	make mutants RUN='without a pre-vote' FLAGS=-sim-only   runs only the simulator
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"raftsman.dev/hack/seeds"
)

// options are the command's flags.
type options struct {
	only    string
	timeout time.Duration
	simOnly bool
	all     bool
	verbose bool
	check   bool
}

func main() {
	var o options
	flag.StringVar(&o.only, "only", "", "plant only bugs whose name or file contains this, for instance controllers/")
	flag.DurationVar(&o.timeout, "timeout", 5*time.Minute, "time limit of the simulator for each bug")
	flag.BoolVar(&o.simOnly, "sim-only", false, "run only the simulator")
	flag.BoolVar(&o.all, "all", false, "run every suite, even after one has caught the bug")
	flag.BoolVar(&o.verbose, "v", false, "print the output of the suite that fails")
	flag.BoolVar(&o.check, "check", false, "only plant and compile: checks that the snippets still match the source")
	flag.Parse()
	if err := run(o); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

// suite is a set of tests that may catch a bug.
type suite struct {
	name string
	args []string // of go test
	dir  string   // in which go test runs; empty for the root of the repository
	env  []string
}

// unit returns a suite that ends at its first failure.
func unit(name string, args ...string) suite {
	return suite{name: name, args: append([]string{"-failfast", "-timeout", "5m"}, args...)}
}

// suites returns the suites in the order in which they run: the tests of the changed package, the tests of its
// importers, the simulator, and the tests with real members. For bugs of the operator, its tests on a real API server
// follow instead. The simulator runs neither node/server nor node/backup. Bugs in the latter get the tests of backups
// and the archive.
func suites(o options, b bug) []suite {
	sim := suite{
		name: "node/sim",
		args: []string{
			"./node/sim", "-run", "TestSim", "-timeout", (o.timeout + time.Minute).String(), "-sim.for",
			o.timeout.String(),
		},
	}
	if o.simOnly {
		return []suite{sim}
	}

	home := filepath.Dir(b.snippets[0].file)
	if b.list == safetyList {
		return searches(home)
	}
	if strings.HasPrefix(home, "controllers/") {
		packages := []string{"./" + home}
		if home == "controllers/cluster/model" || home == "controllers/cluster/clusterstatus" {
			packages = append(packages, "./controllers/cluster/plan") // its simulated clusters test them too
		}
		return []suite{
			unit(home, packages...),
			// These catch the known bugs in a small part of the time of the whole package.
			unit("controllers/integration", "./controllers/integration", "-run",
				"^Test(StaleStepsAreRejected|Signer)$"),
			{
				name: "controllers/integration",
				args: []string{
					"-failfast", "-skip", "^TestManyClusters$", "-timeout", "20m", "./controllers/integration",
				},
			},
		}
	}

	all := []suite{unit(home, "./"+home)}
	members := unit("node/integration", "./node/integration", "-timeout", "20m")
	if strings.HasPrefix(home+"/", "node/backup/") {
		for _, pkg := range []string{
			"node/backup/catalog", "node/backup/check", "node/backup/prune", "node/backup", "node/backup/archive",
		} {
			if pkg != home {
				all = append(all, unit(pkg, "./"+pkg))
			}
		}
		return append(all, members)
	}

	for _, pkg := range importers[home] {
		all = append(all, unit(pkg, "./"+pkg))
	}
	if strings.HasPrefix(home, "node/server/") {
		return append(all, members)
	}
	return append(all, sim, members)
}

// safetyList is the file with the bugs of Raft's safety, and searchTime the time in which the searches must find each.
const (
	safetyList = "bugs/safety.txt"
	searchTime = time.Minute
)

// searches returns the searches that run the code of a package. They share searchTime, and begin at fixed seeds.
func searches(home string) []suite {
	sim := func(limit time.Duration) suite {
		return unit("the simulator", "./node/sim", "-run", "^TestSim$", "-sim.from", "1", "-sim.for", limit.String())
	}
	if !strings.HasPrefix(home, "node/raft") {
		return []suite{sim(searchTime)}
	}

	const half = searchTime / 2
	return []suite{unit("TestChaos", "./node/raft", "-run", "^TestChaos$", "-chaos.for", half.String()), sim(half)}
}

// importers lists for a package the packages that depend on it and test it.
var importers = map[string][]string{
	"node/raft/quorum":      {"node/raft", "node/replication/replica"},
	"node/raft":             {"node/replication/replica", "node/disk/wal"},
	"node/disk/wal":         {"node/replication/replica"},
	"node/store/kv":         {"node/compatibility", "node/replication/replica"},
	"node/store/mvcc":       {"node/store/kv"},
	"node/store/command":    {"node/compatibility", "node/store/kv"},
	"node/store/limit":      {"node/compatibility"},
	"node/store/engine/lsm": {"node/store/kv", "node/replication/replica"},

	"node/server/admission/grpclimit": {"node/server/admission"},
}

func run(o options) error {
	bugs, err := planted()
	if err != nil {
		return err
	}

	bugs = slices.DeleteFunc(bugs, func(b bug) bool {
		return !strings.Contains(b.name+"\n"+b.list+"\n"+b.snippets[0].file, o.only)
	})
	if len(bugs) == 0 {
		return fmt.Errorf("no planted bug has %q in its name or file: -only takes plain text, not a pattern", o.only)
	}

	missed := 0
	var problems []error
	for _, b := range bugs {
		canTorture := runtime.GOOS == "linux" && os.Geteuid() == 0
		if b.caughtBy.dir == tortureDir && !canTorture && !o.check {
			fmt.Printf("NOT RUN %s: its test needs root on Linux\n", b.name)
			continue
		}

		caught, err := tryBug(b, o)
		switch {
		case err != nil:
			problems = append(problems, fmt.Errorf("%s: %w", b.name, err))
		case o.check:
			fmt.Printf("fits %s\n", b.name)
		case len(caught) == 0:
			missed++
			fmt.Printf("MISSED %s\n", b.name)
		default:
			fmt.Printf("caught %s by %s\n", b.name, strings.Join(caught, ", by "))
		}
	}
	if missed > 0 {
		problems = append(problems, fmt.Errorf("no test caught %d planted bugs", missed))
	}
	return errors.Join(problems...)
}

// tryBug plants one bug and runs the suites until one fails, or all of them with -all. It returns the suites that
// caught it, with their times.
func tryBug(b bug, o options) (caught []string, err error) {
	dir, err := os.MkdirTemp("", "mutant-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	overlay, err := plant(b, dir)
	if err != nil {
		return nil, err
	}
	if out, err := exec.Command("go",
		append([]string{"build", "-overlay", overlay}, b.packages()...)...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("the planted bug does not compile: %w\n%s", err, out)
	}
	if o.check {
		return nil, nil
	}

	all := suites(o, b)
	if known := b.caughtBy; known.name != "" && !o.simOnly {
		all = slices.Insert(all, 0, unit(known.dir, "./"+known.dir, "-run", "^"+known.name+"$"))
	}
	if b.caughtBy.dir == tortureDir && !o.simOnly {
		torture, err := tortureSuite(b.caughtBy.name, overlay, dir)
		if err != nil {
			return nil, err
		}
		all = []suite{torture}
	}

	for _, s := range all {
		args := append([]string{"test", "-count=1", "-overlay", overlay, "-vet=off", "-tags", testTags()}, s.args...)
		test := exec.Command("go", args...)
		test.Dir = s.dir
		test.Env = slices.Concat(os.Environ(), s.env, []string{seeds.EnvAll + "=1"})
		out, err := test.CombinedOutput()
		var exit *exec.ExitError

		switch {
		case err == nil:
			continue
		case !errors.As(err, &exit):
			return nil, err
		case strings.Contains(string(out), "[build failed]") || strings.Contains(string(out), "[setup failed]"):
			return nil, fmt.Errorf("the tests do not compile with the planted bug:\n%s", out)
		}

		if o.verbose {
			fmt.Printf("%s", out)
		}
		caught = append(caught, s.name+describeFailure(out))
		if !o.all {
			break
		}
	}

	return caught, nil
}

// tortureDir is the package of `make torture`. A bug that names one of its scenarios checks that scenario, so no other
// suite runs.
const tortureDir = "hack/e2e/suites/torture"

// tortureSuite builds the binary with a planted bug in dir, and returns the suite that runs the matching scenarios.
func tortureSuite(pattern, overlay, dir string) (suite, error) {
	binary := filepath.Join(dir, "raftsman")
	out, err := exec.Command("go", "build", "-overlay", overlay, "-o", binary, "./cmd/raftsman").CombinedOutput()
	if err != nil {
		return suite{}, fmt.Errorf("build raftsman: %w\n%s", err, out)
	}

	s := unit(tortureDir, ".", "-run", pattern)
	s.dir = tortureDir
	s.env = []string{"RAFTSMAN_TORTURE=" + binary}
	return s, nil
}

// testTags returns the build tags of all tests that this user can run.
func testTags() string {
	if os.Geteuid() == 0 {
		return "integration,root"
	}
	return "integration"
}

// describeFailure returns what has failed in the output of go test, and how soon, without the time of the compiler. It
// shows whether a check has caught the bug, or only a time limit, which a slow machine exceeds without a bug.
func describeFailure(out []byte) string {
	find := func(pattern string) string {
		if found := regexp.MustCompile(pattern).FindSubmatch(out); found != nil {
			return string(found[1])
		}
		return ""
	}

	what := cmp.Or(find(`(FAIL: \S+|panic: .{1,60})`), "failed outside a test")
	if seed := find(`replay: .*(?:-chaos\.from |SEED=)(\d+)`); seed != "" {
		what = "seed " + seed + ": " + cmp.Or(
			find(`breaks the rule "(.+?)"`),
			find(`(?:invariant does not hold|seed \d+ at \S+): (.{1,120})`),
			find(`(panic: .{1,80})`),
			"see -v",
		)
	}
	return fmt.Sprintf(" after %s (%s)", cmp.Or(find(`(?m)^FAIL\t\S+\t(\S+)$`), "an unknown time"), what)
}

// plant writes the changed files and an overlay that replaces the original ones.
func plant(b bug, dir string) (overlay string, err error) {
	root, err := os.Getwd()
	if err != nil {
		return "", err
	}

	replace := map[string]string{} // original to changed file
	for _, p := range b.snippets {
		original := filepath.Join(root, p.file)
		text, err := os.ReadFile(cmp.Or(replace[original], original))
		if err != nil {
			return "", err
		}

		source := string(text)
		if n := strings.Count(source, p.from); n != 1 {
			return "", fmt.Errorf("%s contains the snippet to be replaced %d times, want once: "+
				"the code has changed, adapt the planted bug:\n%s", p.file, n, p.from)
		}

		changed := filepath.Join(dir, strings.ReplaceAll(p.file, "/", "_"))
		if err := os.WriteFile(changed, []byte(strings.Replace(source, p.from, p.to, 1)), 0o600); err != nil {
			return "", err
		}

		replace[original] = changed
	}

	text, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	if err != nil {
		return "", err
	}

	overlay = filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}
